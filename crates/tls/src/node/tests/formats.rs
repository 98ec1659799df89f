use std::{fs, process::Command};

use tempfile::TempDir;

use super::support::{HOST, authority, handshake, identity, node, user};
use crate::{Authority, CertificateFacts, Identity, IssueError, Issued, Pem, Validity};

/// A directory in which `openssl` runs.
struct OpenSsl(TempDir);

impl OpenSsl {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Runs a command, saves its output in a file, and returns it.
    fn run(&self, file: &str, command: &str) -> String {
        let output = Command::new("openssl").args(command.split(' ')).current_dir(&self.0).output();
        let output = output.expect("these tests need the program openssl");
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8(output.stdout).unwrap();
        self.write(file, &text);
        text
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.0.path().join(file), text).unwrap();
    }
}

#[test]
fn tls_issued_certificates_pass_the_strict_checks_of_openssl() {
    let (openssl, created) = (OpenSsl::new(), authority());
    let both = authority().certificate_pem() + &created.certificate_pem();
    openssl.write("ca", &both);
    let ca = Authority::load(&Pem::bytes(both), &Pem::bytes(created.key_pem())).unwrap();
    let node = ca.issue_node(&["*.example.org", "::1"], Validity::days(20_000)).unwrap();
    let facts = |it: &Issued| CertificateFacts::load(&Pem::bytes(&*it.certificate_pem)).unwrap();
    for (first, purpose) in [
        (node, "sslserver -verify_ip ::1 -verify_hostname a.example.org"),
        (user(&ca), "sslclient"),
    ] {
        let old = &facts(&first)[0];
        let renewed = ca.renew(old, &Pem::bytes(&*first.key_pem), Validity::days(1)).unwrap();
        let new = &facts(&renewed)[0];
        assert!(new.public_key_sha256 == old.public_key_sha256 && new.serial != old.serial);
        openssl.write("first", &first.certificate_pem);
        openssl.write("renewed", &renewed.certificate_pem);
        openssl.run(
            "out",
            &format!("verify -x509_strict -CAfile ca -purpose {purpose} first renewed"),
        );
    }
}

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
fn tls_works_with_the_keys_intermediates_and_wildcards_of_operators() {
    let openssl = OpenSsl::new();
    let (new, by_middle) = ("req -x509 -config /dev/null", "-CA middle -CAkey middle.key");
    let as_ca = "-addext basicConstraints=critical,CA:TRUE";
    openssl.run("ca.key", "genrsa 2048");
    openssl.run("middle.key", "genpkey -algorithm ed25519");
    let ca = openssl.run("ca", &format!("{new} -key ca.key -subj /CN=root {as_ca}"));
    let by_root = "-CA ca -CAkey ca.key -days 2";
    let middle =
        openssl.run("middle", &format!("{new} -key middle.key -subj /CN=m {by_root} {as_ca}"));
    let earliest = CertificateFacts::load(&Pem::bytes(&*middle)).unwrap()[0].not_after;
    for (command, label) in [
        ("pkey -in ca.key", "BEGIN PRIVATE"),
        ("pkey -in ca.key -traditional", "BEGIN RSA PRIVATE"),
        ("ecparam -genkey -name secp384r1", "BEGIN EC PRIVATE"),
        ("genpkey -algorithm ed25519", "BEGIN PRIVATE"),
    ] {
        let key_pem = openssl.run("key", command);
        assert!(key_pem.contains(label));
        let names = "-subj /CN=ann/CN=bob -addext subjectAltName=DNS:*.example.org";
        let leaf = openssl.run("leaf", &format!("{new} -text -key key {by_middle} {names}"));
        let own = identity(&ca, &Issued { certificate_pem: leaf + &middle, key_pem }).unwrap();
        handshake(own.to_peer_port(), HOST, own.peer_port()).unwrap();
        assert_eq!((own.status().expires_at, own.facts().common_name), (earliest, None));
    }
    for (command, cause) in [
        ("pkey -in ca.key -aes128 -passout pass:test", "is encrypted"),
        ("pkey -in ca.key -aes128 -passout pass:test -traditional", "is encrypted"),
        ("ecparam -genkey -name secp521r1", "P-384"),
    ] {
        let own = Issued { certificate_pem: ca.clone(), key_pem: openssl.run("key", command) };
        assert!(identity(&ca, &own).unwrap_err().to_string().contains(cause), "{command}");
    }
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
