//! Certificates and sessions against OpenSSL.

use std::{
    fs,
    net::SocketAddr,
    process::{Command, Stdio},
};

use bytes::BytesMut;
use palisade_cluster::Cluster;
use palisade_tls::{
    Authority, CertificateFacts, Identity, Issued, LoadError, Pem, Session, Validity,
};
use tempfile::TempDir;

use super::{HOST, start_first_node};
use crate::support::text;

const NAME: &str = "db-1.example.org";

fn identity(authorities: &str, own: &Issued) -> Result<Identity, LoadError> {
    let [ca, chain, key] = [authorities, &own.certificate_pem, &own.key_pem].map(Pem::bytes);
    Ok(Identity::load(&ca, (&chain, &key), NAME)?.0)
}

fn assert_accepts_itself(own: &Identity) {
    let sides = [Session::connect(own.to_peer_port(), NAME), Session::accept(own.peer_port())];
    let mut sides = sides.map(Result::unwrap);
    for from in [0, 1, 0] {
        let mut records = BytesMut::new();
        sides[from].flush(&mut records);
        sides[1 - from].receive(&records, &mut BytesMut::new()).unwrap();
    }
    assert!(sides.iter().all(|side| side.chain().is_some()));
}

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
#[ignore = "needs openssl"]
fn openssl_accepts_issued_certificates_with_strict_checks() {
    let authority = || Authority::create("test", Validity::days(1)).unwrap();
    let (openssl, created) = (OpenSsl::new(), authority());
    let both = authority().certificate_pem() + &created.certificate_pem();
    openssl.write("ca", &both);
    let ca = Authority::load(&Pem::bytes(both), &Pem::bytes(created.key_pem())).unwrap();
    let node = ca.issue_node(&["*.example.org", "::1"], Validity::days(20_000)).unwrap();
    let facts = |it: &Issued| CertificateFacts::load(&Pem::bytes(&*it.certificate_pem)).unwrap();
    for (first, purpose) in [
        (node, "sslserver -verify_ip ::1 -verify_hostname a.example.org"),
        (ca.issue_user("ann", Validity::days(1)).unwrap(), "sslclient"),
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
#[ignore = "needs openssl"]
fn openssl_keys_intermediates_and_wildcards_are_usable() {
    let openssl = OpenSsl::new();
    let (new, by_middle) = ("req -x509 -config /dev/null", "-CA middle -CAkey middle.key");
    let as_ca = "-addext basicConstraints=critical,CA:TRUE";
    openssl.run("ca.key", "genrsa 2048");
    openssl.run("middle.key", "genpkey -algorithm ed25519");
    let ca = openssl.run("ca", &format!("{new} -key ca.key -subj /CN=root {as_ca}"));
    // A successor with the same name and another algorithm is tried first.
    openssl.run("next.key", "ecparam -genkey -name prime256v1");
    let ca =
        ca + &openssl.run("next", &format!("{new} -key next.key -days 99 -subj /CN=root {as_ca}"));
    let by_root = "-CA ca -CAkey ca.key -days 2";
    let middle =
        openssl.run("middle", &format!("{new} -key middle.key -subj /CN=m {by_root} {as_ca}"));
    let middle_key = Pem::file(openssl.0.path().join("middle.key"));
    let issuer = Authority::load(&Pem::bytes(ca.clone() + &middle), &middle_key).unwrap();
    identity(&ca, &issuer.issue_node(&[NAME], Validity::days(1)).unwrap()).unwrap();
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
        assert_accepts_itself(&own);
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
#[ignore = "needs openssl"]
fn openssl_files_that_are_refused_get_their_true_cause() {
    let (openssl, new) = (OpenSsl::new(), "req -x509 -config /dev/null");
    let load = |(curve, digest), key_form, (name, host)| {
        openssl.run("ca.key", &format!("ecparam -genkey -name {curve}"));
        let as_ca = "-subj /CN=root -addext basicConstraints=critical,CA:TRUE";
        let ca = openssl.run("ca", &format!("{new} -key ca.key {as_ca}"));
        openssl.run("key", "ecparam -genkey -name prime256v1");
        let signed = format!("-CA ca -CAkey ca.key -{digest} -addext subjectAltName=DNS:{name}");
        let chain = openssl.run("leaf", &format!("{new} -key key -subj /CN=db {signed}"));
        openssl.run("key", &format!("ec -in key {key_form}"));
        let load_key = || {
            let key = Pem::file(openssl.0.path().join("key"));
            Identity::load(&Pem::bytes(&*ca), (&Pem::bytes(&*chain), &key), host).map(drop)
        };
        let refusal = load_key().unwrap_err().to_string();
        openssl.run("key", "ec -in key -conv_form uncompressed");
        assert_eq!(load_key().is_ok(), refusal.contains("openssl ec"), "{refusal}");
        refusal
    };
    let (p256, whole, own) = (("prime256v1", "sha256"), "-conv_form uncompressed", (NAME, NAME));
    for (refusal, cause) in [
        (load(("secp521r1", "sha256"), whole, own), "P-256 or P-384"),
        (load(("secp384r1", "sha512"), whole, own), "SHA-256 or SHA-384"),
        (load(p256, "-no_public", own), "public part is missing"),
        (load(p256, "-conv_form compressed", own), "compressed"),
        (load(p256, whole, ("*.palisade", "db0.palisade")), "two labels"),
        (load(p256, whole, ("10.0.0.1", "10.0.0.1")), "listed as a DNS name"),
    ] {
        assert!(refusal.contains(cause), "{refusal}");
    }
}

fn s_client(cluster: &Cluster, address: SocketAddr, arguments: &str) -> (bool, String) {
    let verify = format!("-CAfile ca.crt -verify_ip {HOST} -verify_return_error -x509_strict");
    let line = format!("s_client -brief -connect {address} {verify} {arguments}");
    let mut openssl = Command::new("openssl");
    openssl.args(line.split(' ')).current_dir(cluster.dir()).stdin(Stdio::null());
    let output = openssl.output().expect("this test needs the program openssl");
    (output.status.success(), text(&output))
}

#[test]
#[ignore = "needs openssl"]
fn openssl_connects_to_both_ports_with_tls_1_3_only() {
    let cluster = start_first_node();
    let (clients, peers) = (cluster.addresses()[0], cluster.peer_address(0));
    for (address, own) in [(clients, ""), (peers, " -cert node-1.crt -key node-1.key")] {
        let (is_ok, shown) = s_client(&cluster, address, &format!("-tls1_3{own}"));
        assert!(
            is_ok && shown.contains("TLSv1.3") && shown.contains("Verification: OK"),
            "{shown}"
        );
        let (is_ok, shown) = s_client(&cluster, address, &format!("-tls1_2{own}"));
        assert!(!is_ok && shown.contains("alert protocol version"), "{shown}");
    }
    let (_, shown) = s_client(&cluster, peers, "-ign_eof");
    assert!(shown.contains("alert certificate required"), "{shown}");
}
