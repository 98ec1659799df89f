//! The audit log of a running node.

use std::{fs, io::Write, net::TcpStream, os::unix::fs::PermissionsExt};

use palisade_access::{PolicyChange, PolicyRequest, PolicyUpdate};
use palisade_clock::{Timestamp, read_wall_us};
use palisade_wire::{AccessRole, Operation, Outcome, Protection, Request};
use serde_json::json;

use super::node::Node;
use crate::support::{raw::Login, run, secure::Grants};

#[test]
fn audit_log_has_logins_refusals_changes_and_backups_but_no_secret_or_value() {
    run(async {
        let mut node = Node::start(|_| {}).await;
        let token = node.token("ann", Grants { read: &[""], ..Grants::NONE }).await;
        let builder = node.cluster.tls_builder().token(token.clone());
        let ann = builder.connect(&node.cluster.addresses()).await.unwrap();
        ann.put(&b"\xff\n\x1b[2J"[..], "confidential").await.unwrap_err();
        let mut stranger = TcpStream::connect(node.cluster.peer_address(0)).unwrap();
        stranger.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
        let address = stranger.local_addr().unwrap().to_string();
        node.await_event(
            json!({"event": "connection_refused", "port": "peer", "address": address}),
        )
        .await;

        // This client repeats an id, and leaves without its answers.
        let base = node.change(PolicyChange::AddUser { user: "bob".into() }).await;
        let changes = vec![PolicyChange::RemoveUser { user: "bob".into() }];
        let update = PolicyRequest::Update(PolicyUpdate { id: 1, base, changes: changes.clone() });
        let mut hasty = node.open(node.key(AccessRole::Admin)).unwrap();
        hasty.send(&Request::new(1, Operation::Policy(update.to_bytes())));
        hasty.send(&Request::new(1, super::get("")));
        drop(hasty);
        node.await_event(json!({"detail": "remove user \"bob\"", "outcome": "done"})).await;
        node.admin.internal().change_policy(changes).await.unwrap_err();

        let backup = Protection::Backup { at_ts: Timestamp::from_physical_us(read_wall_us()) };
        let mut reader = node.open(Login::Token(token.clone())).unwrap();
        (0..3).for_each(|_| assert_eq!(reader.ask(Operation::Protect(backup)), Outcome::Kept));
        assert!(node.cluster.stop(0).unwrap());

        for fields in [
            json!({"event": "request_refused", "user": "ann", "key": r"\xff\n\x1b[2J"}),
            json!({"event": "change", "method": "admin_key", "outcome": "failed"}),
            json!({"event": "backup", "user": "ann", "outcome": "done"}),
        ] {
            assert_eq!(node.count_events(&fields), 1, "{fields}");
        }
        assert!(
            node.count_events(
                &json!({"tls": true, "event": "login", "credential": token.hash().id()})
            ) > 1
        );
        for name in ["audit.log", "audit.log.changes", "audit.log.backups"] {
            let path = node.data_dir.join(name);
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
            let text = fs::read_to_string(path).unwrap();
            assert!(!text.contains("confidential") && !text.contains(&token.expose()[20..40]));
        }
    });
}
