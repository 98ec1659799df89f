//! The users and roles of the clusters of `9781076` and `cede5b48`.

use std::time::Instant;

use palisade::{Client, ClientError, LoginRefusal, Rejection, Table, TlsOptions};
use palisade_client::ClientBuilder;

use super::{Fixture, TIMEOUT};
use crate::support::stopped::program;

/// Checks that each credential logs in or is refused, and that a user has exactly its rights.
pub(super) async fn have_their_rights(admin: &Client, fixture: &Fixture) {
    let address = admin.topology().await.unwrap().nodes[0].client[0];
    let (builder, tls) =
        (ClientBuilder::new().timeout(TIMEOUT), TlsOptions::ca_file(fixture.path("ca.crt")));
    let token = |name| builder.clone().tls(tls.clone()).token(fixture.read(name).parse().unwrap());
    let certificate = |name: &str| {
        let [certificate, key] = ["crt", "key"].map(|end| fixture.path(&format!("{name}.{end}")));
        builder.clone().tls(tls.clone().certificate_files(certificate, key))
    };
    // A node that has just started may not know the users yet.
    let deadline = Instant::now() + TIMEOUT;
    let log_in = async |builder: ClientBuilder| loop {
        match builder.connect(&[address]).await {
            Err(error) if error.is_retryable() && Instant::now() < deadline => {}
            Err(ClientError::LoginRefused { refusal, .. }) => return Err(refusal),
            result => return Ok(result.unwrap()),
        }
    };
    let denied = Some(ClientError::Rejected(Rejection::NotPermitted));

    let web = log_in(token("web.token")).await.unwrap();
    web.put("shop/cart", "tea").await.unwrap();
    assert_eq!(web.get("shop/cart").await.unwrap().unwrap().value, "tea");
    assert_eq!(web.get("large/0000").await.err(), denied);
    assert_eq!(web.put("large/0000", "").await.err(), denied);
    assert_eq!(web.set_automatic_ranges(true).await.err(), denied);

    let ada = log_in(certificate("user-ada")).await.unwrap();
    let row = Table::<u64, String>::unchecked(&ada, "shop/users").key(1);
    assert!(ada.get(&row).await.unwrap().is_some());
    assert_eq!(ada.delete(&row).await.err(), denied);
    assert_eq!(ada.get("shop/cart").await.err(), denied);

    for (credential, refusal) in [
        (token("expired.token"), LoginRefusal::TokenExpired),
        (token("revoked.token"), LoginRefusal::UnknownToken),
        (certificate("revoked/user-ada"), LoginRefusal::CertificateRevoked),
    ] {
        assert_eq!(log_in(credential).await.err(), Some(refusal));
    }

    // An import fails if a user or a role of the file differs from that of the cluster.
    let import = "user import users.json --ca-file ca.crt --key-file admin-key --connect";
    let (succeeds, output) = program(fixture.dir.path(), &format!("{import} {address}"));
    assert!(succeeds, "{output}");
}
