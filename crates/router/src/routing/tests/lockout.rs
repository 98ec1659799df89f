//! The calls of a client that the cluster refuses for good.

use super::*;

fn revoked(outcome_unknown: bool) -> RouterError {
    RouterError::LockedOut { outcome_unknown }
}

#[test]
fn lockout_ends_calls_and_keeps_an_unknown_outcome_unknown() {
    for (call, is_sent, is_unknown) in
        [(put(KEY), true, true), (put(KEY), false, false), (get(), true, false)]
    {
        let mut cluster = Cluster::new(Mode::Raft);
        if !is_sent {
            cluster.step(RouterInput::Disconnected(node(0)));
        }
        cluster.start(call);
        (0..3).for_each(|number| drop(cluster.step(RouterInput::Disconnected(node(number)))));
        cluster.step(RouterInput::LockedOut(true));
        cluster.now_us += SECOND_US / 10;
        let error = result(cluster.step(RouterInput::Tick)).unwrap_err();
        assert_eq!((error.is_outcome_unknown(), error), (is_unknown, revoked(is_unknown)));
        assert_eq!(result(cluster.start(put(KEY))), Err(revoked(false)));
    }
}
