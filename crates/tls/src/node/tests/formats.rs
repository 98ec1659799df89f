use super::support::{HOST, authority, node};
use crate::{Identity, IssueError, Pem, Validity};

#[test]
fn tls_authority_refuses_what_no_verifier_would_accept() {
    let (ca, day) = (authority(), Validity::days(1));
    for host in ["", "a b", "db:7000", "*.org", "*.10.0.0.1", "bücher.example"] {
        assert_eq!(ca.issue_node(&[host], day).unwrap_err(), IssueError::Host(host.into()));
    }
    for name in ["", "a\nb", &"a".repeat(65)] {
        assert_eq!(ca.issue_user(name, day).unwrap_err(), IssueError::Name(name.into()));
    }
    assert_eq!(ca.issue_user("ann", Validity::days(u32::MAX)).unwrap_err(), IssueError::Validity);
}

#[test]
fn tls_files_are_read_as_editors_save_them() {
    let ca = authority();
    let (own, authorities) = (node(&ca), authority().certificate_pem() + &ca.certificate_pem());
    let edits: [fn(&str) -> Vec<u8>; 4] = [
        |text| text.replace('\n', "\r\n").replace("-----BEGIN", "\u{feff}-----BEGIN").into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.replace('\n', " \n\t").into(),
        |text| text.trim().replace("-\n-", "--").into(),
    ];
    for edit in edits {
        let both = Pem::bytes(edit(&(own.key_pem.clone() + &own.certificate_pem)));
        Identity::load(&Pem::bytes(edit(&authorities)), (&both, &both), HOST).unwrap();
    }
}

#[test]
fn tls_errors_and_debug_output_hold_no_key() {
    let (ca, own) = (authority(), node(&authority()));
    let [ca, chain] = [&*ca.certificate_pem(), &own.certificate_pem].map(Pem::bytes);
    for key in [Pem::bytes(own.key_pem.replace('\n', " ")), Pem::file(&own.key_pem)] {
        let error = Identity::load(&ca, (&chain, &key), HOST).unwrap_err();
        let shown = format!("{error} {error:?} {own:?} {key:?}");
        assert!(!shown.contains("PRIVATE") && shown.contains("the key"), "{shown}");
    }
}
