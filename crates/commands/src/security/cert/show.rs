//! `palisade cert show`. The text in a certificate is untrusted, and is printed escaped.

use std::path::Path;

use palisade_access::PublicKeyHash;
use palisade_tls::{CertificateFacts, Pem};
use serde_json::{Value, json};

use crate::{
    Failure,
    escape::escape,
    file_argument::is_stream,
    lifetime::{date, expiry, unix_us},
    output::{Output, fields},
    usage,
};

/// Returns the certificates of a file or of standard input: at least one.
pub(crate) fn certificates(file: &Path) -> Result<Vec<CertificateFacts>, Failure> {
    let file = if is_stream(file) { Path::new("/dev/stdin") } else { file };
    CertificateFacts::load(&Pem::file(file)).map_err(usage)
}

/// Returns the certificate of a file, without the intermediates behind it.
pub(super) fn first_certificate(file: &Path) -> Result<CertificateFacts, Failure> {
    Ok(certificates(file)?.swap_remove(0))
}

pub(super) fn show(file: &Path, output: Output) -> Result<(), Failure> {
    let all = certificates(file)?;
    let texts: Vec<_> = all.iter().map(to_text).collect();
    output.result(texts.join("\n\n"), &all.iter().map(to_json).collect::<Value>())
}

/// Describes the node or the user for which a certificate can stand.
pub(super) fn holder(facts: &CertificateFacts) -> String {
    let is_node = facts.is_for_nodes && !facts.hosts.is_empty();
    let node = is_node.then(|| format!("a node at {}", facts.hosts.join(", ")));
    let text = match (node, facts.common_name.as_ref().filter(|_| facts.is_for_users)) {
        _ if facts.is_authority => "an authority".to_owned(),
        (Some(node), Some(user)) => format!("{node}, or the user {user}"),
        (Some(node), None) => node,
        (None, Some(user)) => format!("the user {user}"),
        (None, None) => "neither a node nor a user".to_owned(),
    };
    escape(text.as_bytes())
}

fn to_text(facts: &CertificateFacts) -> String {
    let (begin, end) = (date(unix_us(facts.not_before)), expiry(Some(unix_us(facts.not_after))));
    fields(&[
        ("for", holder(facts)),
        ("subject", escape(facts.subject.as_bytes())),
        ("issuer", escape(facts.issuer.as_bytes())),
        ("validity", format!("from {begin}, {end}")),
        ("serial", facts.serial.clone()),
        ("key hash", PublicKeyHash(facts.public_key_sha256).to_string()),
    ])
}

fn to_json(facts: &CertificateFacts) -> Value {
    json!({
        "subject": facts.subject,
        "issuer": facts.issuer,
        "common_name": facts.common_name,
        "hosts": facts.hosts,
        "is_authority": facts.is_authority,
        "is_for_nodes": facts.is_for_nodes,
        "is_for_users": facts.is_for_users,
        "begins_us": unix_us(facts.not_before),
        "expires_us": unix_us(facts.not_after),
        "serial": facts.serial,
        "key_hash": PublicKeyHash(facts.public_key_sha256).to_string(),
    })
}
