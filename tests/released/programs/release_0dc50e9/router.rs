//! A driver that gives the router the types which the client exports.

use palisade_client::{
    Commit, CommitProtocol, PeerAddress, Timestamp, Topology,
    router::{
        Call, CallId, FIRST_WINDOW, Router, RouterConfig, RouterEffect, RouterInput, fresh_session,
    },
};

/// Returns the shard to which a commit of one key is sent.
pub(crate) fn route(topology: &Topology, key: &'static str) -> PeerAddress {
    let mut router = Router::new(RouterConfig {
        topology: topology.clone(),
        session: fresh_session().unwrap(),
        now_ts: Timestamp::ZERO,
        now_us: 0,
        first_window: FIRST_WINDOW,
        random: fastrand::Rng::with_seed(1),
        fresh_session: Box::new(|| None),
    });
    let mut effects = Vec::new();
    for at in router.shards().to_vec() {
        router.step(RouterInput::Connected { at, round_trip_us: 90 }, 0, &mut effects);
    }
    let (commit, protocol) = (Commit::new().put(key, "value"), CommitProtocol::Parallel);
    let call = Call::Commit { commit, locks: None, protocol };
    let (id, deadline_us, timeout_us) = (CallId(1), 1_000_000, 1_000_000);
    let start = RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false };
    router.step(start, 0, &mut effects);
    assert_eq!(router.topology(), topology);
    assert!(router.next_due_us().is_some() && router.take_retries() == 0);
    match effects.pop().expect("the commit is sent") {
        RouterEffect::Send { to, request: _ } => to,
        RouterEffect::Connect(_)
        | RouterEffect::Reconnect(_)
        | RouterEffect::Complete { id: _, result: _ } => panic!("the commit is not sent"),
    }
}
