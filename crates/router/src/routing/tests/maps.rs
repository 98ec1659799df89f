//! Fetches of the range map, as differences and pages.

use palisade_map::{MapJournal, RangeMap, TopologyPart};
use palisade_wire::MapQuery;

use super::*;

/// The map of the shards.
struct Source(RangeMap, MapJournal);

impl Source {
    /// Returns a later map of two pages.
    fn large() -> Self {
        let nodes = (0..3).map(NodeId).collect();
        let mut map = Bootstrap { nodes, shards: 1, ranges_per_mode: 5000, only: None }.range_map();
        map.apply(&Change::SetAutomatic(true)).unwrap();
        Self(map, MapJournal::default())
    }

    fn answer(&mut self, cluster: &mut Cluster, effects: &[RouterEffect]) -> Vec<RouterEffect> {
        let (_, request_id, query) = asked(effects);
        let reply = self.1.answer(&self.0, query);
        let part = TopologyPart { nodes: Vec::new(), now_ts: None, reply };
        cluster.answer(request_id, Outcome::MapPart(part.to_bytes()))
    }
}

/// Returns the only effect, which is a query.
fn asked(effects: &[RouterEffect]) -> (PeerAddress, u64, MapQuery) {
    let [RouterEffect::Send { to, request }] = effects else { panic!("{effects:?}") };
    let Operation::MapPart(query) = request.operation else { panic!("{request:?}") };
    (*to, request.request_id, query)
}

#[test]
fn calls_share_the_pages_of_one_shard_and_later_ask_for_differences() {
    let (mut cluster, mut source) = (Cluster::new(Mode::Raft), Source::large());
    let [one, other] = [(); 2].map(|()| cluster.start(Call::FetchTopology));
    let next_page = source.answer(&mut cluster, &one);
    assert_eq!(asked(&next_page).0, asked(&one).0);
    assert_eq!(source.answer(&mut cluster, &other), []);
    assert_eq!(ids(&source.answer(&mut cluster, &next_page)).1, [1, 2]);
    assert_eq!(cluster.router.topology().ranges, source.0);

    let update = source.0.clone().apply(&Change::SetAutomatic(false)).unwrap();
    source.1.install(&mut source.0, &update);
    let later = cluster.start(Call::FetchTopology);
    assert_eq!(asked(&later).2, MapQuery::Since(1));
    assert!(result(source.answer(&mut cluster, &later)).is_ok());
    assert_eq!(cluster.router.topology().ranges, source.0);
}

#[test]
fn interrupted_fetch_is_repeated_and_an_invalid_one_fails() {
    let (mut cluster, mut source) = (Cluster::new(Mode::Raft), Source::large());
    let first = cluster.start(Call::FetchTopology);
    let (at, ..) = asked(&source.answer(&mut cluster, &first));
    assert_eq!(cluster.step(RouterInput::Disconnected(at)), []);
    let again = cluster.wait();
    let (other, request_id, _) = asked(&source.answer(&mut cluster, &again));
    assert_ne!(other, at);
    let failed = result(cluster.answer(request_id, Outcome::MapPart("no part".into())));
    assert!(matches!(failed, Err(RouterError::Protocol(_))), "{failed:?}");
}

#[test]
fn confirmed_map_comes_from_the_leader_that_has_applied_a_barrier() {
    let mut cluster = Cluster::new(Mode::Raft);
    let [mut stale, mut leader] =
        [(); 2].map(|()| Source(cluster.router.topology().ranges.clone(), MapJournal::default()));
    leader.0.apply(&Change::SetAutomatic(true)).unwrap();
    let (_, Request { request_id, operation, .. }) = sent(cluster.start(Call::ConfirmTopology));
    let Operation::Control(barrier) = &operation else { panic!("{operation:?}") };
    let barrier = Change::from_bytes(barrier).unwrap();
    assert!(barrier.is_for_administrators() && leader.0.apply(&barrier).is_err());

    let of_stale = cluster.reject(request_id, Rejection::NotHere);
    assert_eq!(sent(cluster.wait()).0, node(1));
    assert_eq!(asked(&cluster.reject(request_id, Rejection::InvalidChange)).0, node(1));
    assert_eq!(stale.answer(&mut cluster, &of_stale[..1]), []);

    // The next leader has to apply a barrier of its own.
    cluster.step(RouterInput::Disconnected(node(1)));
    assert!(cluster.wait().iter().all(is_refresh));
    let (to, again) = sent(cluster.wait());
    assert_eq!((to, again.operation, again.may_forward), (node(2), operation, false));
    let of_leader = cluster.reject(request_id, Rejection::InvalidChange);
    assert!(result(leader.answer(&mut cluster, &of_leader)).is_ok());
    assert_eq!(cluster.router.topology().ranges, leader.0);
}
