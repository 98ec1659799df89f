//! Asks a program from `9781076` on for the JSON fields of its commands.

use std::net::SocketAddr;

use super::program::{Names, Program, fields};

/// The flags of an administrator, after [`create_credentials`].
pub(crate) const CREDENTIALS: &str = "--ca-file authority/ca.crt --key-file admin.key";

/// Each line has the name of a document, and the command that prints it. `@` stands for an
/// administrator's connection, `~` for one without a credential, and `#` for the number of the run.
pub(crate) const OF_9781076: &str = "\
    init: init --tls --shards 1 --out init-#
    key-create: key create secret-#
    key-derive: key derive --role client secret client-#.key
    cert-authority: cert authority authority-#
    cert-node: cert node 1 --hosts 127.0.0.1 --out certs-#
    cert-user: cert user u#
    cert-renew: cert renew user-u#.crt
    cert-show: cert show user-u#.crt
    chaos-list: chaos list
    role-add: role add r# @
    role-grant: role grant r# --read --write --prefix k @
    role-grant: role grant r# --read --table t @
    user-add: user add u# --role r# --certs @
    user-token: user token u# #.token --lifetime 1d @
    user-token: user token u# @
    user-whoami: user whoami --token-file #.token ~
    user-whoami: user whoami --cert-file user-u#.crt --cert-key-file user-u#.key ~
    user-revoke-cert: user revoke-cert --user u# @
    user-accept-cert: user accept-cert user-u#.crt @
    user-revoke-cert: user revoke-cert user-u#.crt @
    user-list: user list @
    user-show: user show u# @
    role-list: role list @
    role-show: role show r# @
    user-export: user export @
    user-export: user export users-#.json @
    user-import: user import users-#.json @
    refused: get k ~
    feed-create: feed create f# @
    put: put k v --ttl 1d @
    get: get k --key-file client-#.key ~
    ttl: ttl k @
    scan: scan @
    scan: scan --count @
    export: export rows-#.jsonl @
    import: import rows-#.jsonl @
    backup-create: backup create backup-# --unencrypted @
    backup-verify: backup verify backup-#
    backup-restore: backup restore backup-# --connect file:data-#
    backup-extract: backup extract extracted-# data-#
    storage-compact: storage compact --connect file:data-#
    storage-inspect: storage inspect --tables data-#
    wal-inspect: wal inspect data-#/shard-000/log
    delete: delete k @
    delete: delete --prefix k @
    feed-list: feed list @
    feed-read: feed read f# --until-now @
    feed-delete: feed delete f# @
    range-split: range split m @
    range-merge: range merge m @
    range-auto: range auto @
    range-replicas: range replicas @
    doctor: doctor --config node-0/node.toml @
    node-list: node list @
    upgrade-finalize: upgrade finalize @";

/// The commands that `cede5b48` has added, or whose output it has extended.
pub(crate) const OF_CEDE5B48: &str = "\
    backup-schedule: backup schedule place --once --unencrypted @
    backup-list: backup list place
    backup-restore: backup restore place --connect mem:
    availability: availability
    role-add: role add r# @
    role-grant: role grant r# --read --database postgres @
    role-show: role show r# @
    node-list: node list @
    node-token: node token --host 127.0.0.1 --port 7500 @
    node-revoke-token: node revoke-token 3 @
    increment: increment counter @
    get: get counter --counter @
    scan: scan counter --counters @
    export: export rows-#.jsonl @
    import: import rows-#.jsonl --table t @
    delete: delete --prefix counter @
    lease-grant: lease grant 1h @
    lease-list: lease list @";

/// Creates the secret and the certificate that all nodes share, and the administrator's key.
pub(crate) fn create_credentials(program: &Program) {
    for command in [
        "key create secret",
        "key derive --role admin secret admin.key",
        "cert authority",
        "cert node 0 --hosts 127.0.0.1",
    ] {
        let output = program.run(command);
        assert!(output.status.success(), "{command}: {output:?}");
    }
}

/// Runs a script against a cluster, and returns the fields of each output. A command that fails
/// has none. Each run needs another `number`.
pub(crate) fn output_fields(
    script: &str,
    program: &Program,
    address: SocketAddr,
    number: u32,
) -> Names {
    let script = script
        .replace('#', &number.to_string())
        .replace('@', &format!("--connect {address} {CREDENTIALS}"))
        .replace('~', &format!("--connect {address} --ca-file authority/ca.crt"));
    let run = |line: &str| {
        let (document, command) = line.trim().split_once(": ").unwrap();
        fields(document, &program.run(&format!("{command} --json")).stdout)
    };
    script.lines().flat_map(run).collect()
}
