//! `palisade cert`, `user` and `role`, the flags of credentials, and TLS in `init` and `doctor`.

use std::{fs, os::unix::fs::MetadataExt};

use palisade_tls::{Authority, Validity};
use serde_json::{Value, json};

use crate::support::shell::Shell;

fn json(shell: &Shell, line: &str) -> Value {
    serde_json::from_str(&shell.run(line).concat()).unwrap()
}

/// Returns the verdict of `palisade doctor` on a check. Other checks may find this machine unfit.
fn verdict(shell: &Shell, flags: &str, check: &str) -> Value {
    let findings = json(shell, &format!("palisade doctor --json {flags} || true"));
    let mut findings = findings.as_array().unwrap().iter();
    findings.find(|finding| finding["check"] == check).expect(check)["verdict"].clone()
}

#[test]
fn init_uses_tls_beyond_loopback_and_keeps_keys_private() {
    for (flags, has_tls, has_limits) in [
        ("", false, false),
        ("--tls", true, false),
        ("--listen 0.0.0.0", true, true),
        ("--hosts db.invalid", true, true),
        ("--hosts db.invalid --no-tls", false, true),
    ] {
        let shell = Shell::new();
        let steps = shell.run(&format!("umask 0; palisade init {flags}")).concat();
        let config = shell.run("cat node-0.toml").concat();
        assert_eq!([config.contains("[tls]"), steps.contains("CA_FILE")], [has_tls; 2], "{flags}");
        assert_eq!(config.contains("[limits]"), has_limits, "{flags}");
        if has_tls {
            assert_eq!(
                shell.run("stat -c %a authority authority/ca.key node-0.key"),
                ["700", "600", "600"]
            );
            shell.run(&format!("mv authority safe; palisade init --if-missing {flags}"));
            assert!(!shell.file("authority").exists());
        } else {
            shell.expect("palisade init --if-missing --hosts db.invalid", 0, "has no TLS");
        }
    }
}

#[test]
fn renewal_keeps_key_and_names_and_replaces_all_files_or_none() {
    let shell = Shell::new();
    shell.run("palisade cert authority; palisade cert node 0 --hosts db.invalid,::1 --lifetime 9d");
    shell.run("palisade cert authority other; palisade cert user ada --authority other");
    shell.run("chmod 640 node-0.crt; cat node-0.crt node-0.key > both.crt");
    let show = || json(&shell, "palisade cert show --json node-0.crt")[0].clone();
    let (old, old_file) = (show(), shell.file("node-0.crt").metadata().unwrap());
    shell.expect("palisade cert authority", 1, "nothing was changed");
    shell.expect("palisade cert node 0 --hosts other.invalid", 1, "nothing was changed");
    shell.expect("palisade cert user ../ada", 2, "not a valid name");
    shell.expect("palisade cert renew both.crt", 2, "also holds a private key");
    shell.expect("palisade cert renew node-0.crt user-ada.crt", 2, "another authority");
    // Damages the signature, and keeps the name of the issuer.
    shell.run("tac node-0.crt | sed '3y/abcdefghijklmnop/bcdefghijklmnopa/' | tac > forged.crt");
    shell.expect(
        "cp node-0.key forged.key; palisade cert renew forged.crt",
        2,
        "another authority",
    );
    assert_eq!(show(), old);

    shell.run("palisade cert renew node-0.crt user-ada.crt --old-ca-file other/ca.crt");
    let (new, new_file) = (show(), shell.file("node-0.crt").metadata().unwrap());
    let length_us =
        |it: &Value| it["expires_us"].as_u64().unwrap() - it["begins_us"].as_u64().unwrap();
    assert_eq!(
        (&new["key_hash"], &new["hosts"]),
        (&old["key_hash"], &json!(["db.invalid", "::1"]))
    );
    assert_eq!((length_us(&new), new_file.mode()), (length_us(&old), old_file.mode()));
    assert!(new["serial"] != old["serial"] && new_file.ino() != old_file.ino());
}

#[test]
fn text_of_a_certificate_is_shown_escaped() {
    let (shell, validity) = (Shell::new(), Validity::days(1));
    let issued =
        Authority::create("a\u{202e}", validity).unwrap().issue_user("b\u{202e}", validity);
    fs::write(shell.file("odd.crt"), issued.unwrap().certificate_pem).unwrap();
    let shown = shell.run("palisade cert show odd.crt; palisade cert show --json odd.crt").concat();
    assert!(shown.is_ascii() && shown.contains(r"the user b\xe2\x80\xae"), "{shown}");
}

#[test]
fn doctor_fails_only_certificates_with_which_a_node_does_not_start() {
    let shell = Shell::new();
    shell.run("palisade init --hosts a.invalid,b.invalid --shards 1");
    for (change, check, expected) in [
        ("true", "certificate", "ok"),
        ("palisade cert renew node-0.crt --lifetime 29d", "certificate", "warning"),
        ("chmod 644 node-0.key", "key files", "warning"),
        ("sed -i /require_token/d node-0.toml", "web page", "assumed"),
        ("sed -i s/required/optional/ node-0.toml", "TLS", "assumed"),
        ("cp node-1.crt node-0.crt; cp node-1.key node-0.key", "certificate", "unsafe"),
        ("rm -r ./*; palisade init --hosts a.invalid --shards 1 --no-tls", "TLS", "assumed"),
    ] {
        shell.run(change);
        assert_eq!(verdict(&shell, "--config node-0.toml", check), expected, "{change}");
    }
}

#[test]
fn credential_of_the_wrong_kind_is_named_and_a_directory_ignores_the_variables() {
    let shell = Shell::new();
    shell.run("palisade init --tls; printf 'palisade-token-%064d' 0 > token");
    for (flags, cause) in [
        ("--key-file token", "is for --token-file"),
        ("--key-file node-0.key", "is for --cert-key-file"),
        ("--token-file admin.key", "is for --key-file"),
        ("--token-file token", "a token needs TLS"),
        ("--token-file $(cat token)", "give the path of its file"),
        ("--ca-file cluster.secret", "the secret of a cluster"),
        ("--cert-file node-0.key --cert-key-file node-0.crt", "is for --cert-key-file"),
        ("--cert-file node-0.crt", "also needs --cert-key-file"),
    ] {
        shell.expect(&format!("palisade get k {flags}"), 2, cause);
    }
    shell.expect("palisade user --key-file admin.key whoami --token-file token", 2, "only one of");
    let variables = "PALISADE_KEY_FILE=a PALISADE_TOKEN_FILE=b";
    shell.expect(&format!("{variables} palisade get k"), 2, "each name a credential");
    shell.run(&format!("{variables} PALISADE_CA_FILE=c palisade put k v --connect file:db"));
}

#[test]
fn grants_are_explicit_and_a_revocation_names_what_remains() {
    let (shell, _node) = Shell::with_secure_node();
    shell.run("palisade role add shop; palisade user add web --role shop,client");
    for (flags, cause) in [
        ("--read --prefix \"$UNSET\"", "--prefix is empty"),
        ("--read --table \"$UNSET\"", "--table is empty"),
        ("--read $UNSET", "--all-keys"),
        ("--administer --prefix a", "--read"),
    ] {
        shell.expect(&format!("palisade role grant shop {flags}"), 2, cause);
    }
    shell.run(r"palisade role grant shop --read -e --prefix 'a\xff' --prefix ab --prefix a");
    let revoke = "palisade role revoke shop --read --prefix";
    shell.expect(&format!("{revoke} abc"), 1, "has no grant");
    shell.expect(&format!("{revoke} ab"), 0, "the role shop may still read prefix \"a\"");
    shell.expect(&format!("{revoke} a"), 0, "web may still read all keys, through the role client");
    let grants = json!({ "read": [r"a\xff"], "write": [], "administer": false });
    assert_eq!(json(&shell, "palisade role show shop --json")["grants"], grants);
    shell.run("palisade role grant shop --write --table orders");
    shell.expect("palisade user show web", 0, "write table \"orders\"");
    assert_eq!(verdict(&shell, "--connect $PALISADE_CONNECT", "node certificate"), "ok");
}

#[test]
fn token_is_valid_only_if_it_was_delivered() {
    let (shell, _node) = Shell::with_secure_node();
    shell.run("palisade user add web");
    shell.expect("palisade user token web missing/token", 1, "cannot create");
    shell.expect("palisade user token web admin.key", 1, "exists");
    shell.expect("palisade user token web > /dev/full", 1, "it was revoked");
    shell.expect("palisade user token wob token", 1, "there is no user");
    assert_eq!(json(&shell, "palisade user list --json")[0]["tokens"], json!([]));

    let id = &json(&shell, "palisade user token web token --json")["id"];
    assert_eq!(shell.run("stat -c %a token"), ["600"]);
    assert_eq!(&json(&shell, "palisade user whoami --json --token-file token")["id"], id);
    shell.run(&format!("palisade user revoke-token web {id}"));
    shell.expect("palisade user whoami --token-file token", 1, "revoked");
    shell.run("palisade user token web second; palisade user revoke-token web --all");
    shell.expect("palisade user whoami --token-file second", 1, "revoked");
}

#[test]
fn exported_users_keep_their_rights_in_a_new_cluster() {
    let [(old, _old_node), (new, _new_node)] = [(); 2].map(|()| Shell::with_secure_node());
    old.run("palisade role add shop; palisade role grant shop --write --prefix shop/");
    old.run("palisade user add web --role shop --certs; palisade user revoke-cert --user web");
    old.run(&format!("palisade user token web {:?}", new.file("token")));
    old.run(&format!("palisade user export {:?}", new.file("users.json")));
    new.expect("palisade user import token", 1, "is no file of `palisade user export`");
    new.run("palisade user import users.json; palisade user export | cmp - users.json");
    new.run("palisade put shop/k v --token-file token");
    new.expect("palisade get shop/k --token-file token", 1, "palisade user whoami");
}
