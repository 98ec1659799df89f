//! Views of random maps, fetched as a client fetches them.

use fastrand::Rng;
use palisade_access::{KeySet, Rights};
use palisade_wire::{
    MAX_FRAME_BYTES, MapQuery, Mode, NodeId, Operation, Outcome, PeerAddress, RangeId, Rejection,
    Request, Response, ShardId,
};

use super::{mask::view_of, *};
use crate::{
    Change, Fetched, MapFetch, MapJournal, Parent, RangeDescriptor, RangeMap, ReplicaSetting,
    Topology, TopologyPart, VisibleKeys, testing::map_of,
};

/// Ends each key that the user may not see.
const SECRET: &[u8] = b"secret";

/// A shard, and the connection of one user.
struct Source {
    map: RangeMap,
    journal: MapJournal,
    copies: ViewCopies,
    keys: KeySet,
    user: UserView,
}

impl Source {
    fn new(map: RangeMap, keys: KeySet) -> Self {
        let user = UserView::of(&Rights { read: keys.clone(), ..Rights::default() }).unwrap();
        Self { map, journal: MapJournal::default(), copies: ViewCopies::default(), keys, user }
    }

    fn view(&self) -> RangeMap {
        view_of(&self.map, &VisibleKeys::new(&self.keys))
    }

    /// Applies a change, unless the map refuses it.
    fn apply(&mut self, change: &Change) {
        if let Ok(update) = self.map.clone().apply(change) {
            self.journal.install(&mut self.map, &update);
        }
    }

    fn conceal(&mut self, outcome: Outcome) -> Outcome {
        let response = Response { request_id: 1, outcome };
        let outcome = self.user.conceal(&response, &self.map, &mut self.copies).unwrap().outcome;
        if let Outcome::MapPart(bytes) | Outcome::RangeMap(bytes) = &outcome {
            assert!(!bytes.windows(SECRET.len()).any(|it| it == SECRET), "a foreign key is sent");
            assert!(bytes.len() < MAX_FRAME_BYTES);
        }
        outcome
    }

    fn topology(&mut self) -> Outcome {
        let (nodes, ranges) = (Vec::new(), self.map.clone());
        self.conceal(Outcome::RangeMap(
            Topology { cluster_id: 1, nodes, ranges, now_ts: None }.to_bytes(),
        ))
    }

    fn answer(&mut self, fetch: &mut MapFetch, query: MapQuery) -> Fetched {
        self.user.record(&Request::new(1, Operation::MapPart(query)));
        let reply = self.journal.answer(&self.map, query);
        let part = TopologyPart { nodes: Vec::new(), now_ts: None, reply }.to_bytes();
        let Outcome::MapPart(part) = self.conceal(Outcome::MapPart(part)) else { panic!() };
        fetch.receive(&TopologyPart::from_bytes(&part).unwrap().reply).unwrap()
    }

    /// Brings a view up to date, and returns the number of replies. `meanwhile` runs before each.
    fn serve(&mut self, own: &mut RangeMap, mut fetch: MapFetch, meanwhile: fn(&mut Self)) -> u32 {
        let mut replies = 0;
        while let Some(query) = fetch.next_query(own.version()) {
            meanwhile(self);
            self.answer(&mut fetch, query).into_updates().iter().for_each(|it| own.install(it));
            replies += 1;
            assert!(replies < 100, "the fetch does not end");
        }
        assert!(*own == self.view() && own.version() == self.map.version());
        assert_eq!(fetch.view_id(), own.view_id());
        replies
    }

    fn random_bound(&self, random: &mut Rng) -> Vec<u8> {
        let key = random_key(random);
        let secret = [&key, SECRET].concat();
        if self.keys.holds(&secret) || random.u8(..4) == 0 { key } else { secret }
    }

    fn random_change(&self, random: &mut Rng) -> Change {
        let key = self.random_bound(random);
        let known @ &RangeDescriptor { range, version, .. } = self.map.find(&key);
        let (shard, leader) = (ShardId(0), NodeId(0));
        match (random.choice(self.map.layout().plans()), random.u8(..24)) {
            (Some(plan), 0) => Change::CancelPlan(plan.id()),
            (Some(plan), ..12) if !plan.is_sealing => Change::SealPlan(plan.id()),
            (Some(plan), ..12) => Change::Succeed { plan: plan.id(), seal_index: 9, leader },
            (_, ..17) => {
                Change::Split { range, version, key, shards: [shard; 2], is_chosen: random.bool() }
            }
            (_, 17) if self.map.ranges().len() > 8 => {
                Change::SetMode { range, version, mode: Mode::Chain }
            }
            (_, 18) => {
                let (end, count) =
                    (Some(self.random_bound(random)), random.u8(2..6).try_into().ok());
                Change::SetReplicas(ReplicaSetting::Span { start: key, end, count })
            }
            _ => {
                let pair = [self.map.find_before(Some(&known.start)), known];
                let ranges = pair.map(|it| Parent { range: it.range, version: it.version });
                Change::Merge { ranges, shard }
            }
        }
    }
}

fn random_key(random: &mut Rng) -> Vec<u8> {
    (0..random.u8(1..3)).map(|_| [0, 1, b'a', b'b', 0xff][random.usize(..5)]).collect()
}

/// Returns a map whose ranges begin at foreign keys below `user/`.
fn large_map(ranges: u32) -> RangeMap {
    let bound = |id| if id == 0 { Vec::new() } else { format!("user/{id:08}secret").into_bytes() };
    let range = |id: u32| {
        let bounds = (bound(id.saturating_sub(1)), (id < ranges).then(|| bound(id)));
        RangeDescriptor::first((RangeId(id), Mode::Raft), bounds, vec![PeerAddress::default()])
    };
    RangeMap::new(&[NodeId(0)], (0..=ranges).map(range).collect())
}

#[test]
fn view_follows_its_map_by_differences_and_routes_granted_keys() {
    let mut hidden = 0;
    for seed in 0..40 {
        let random = &mut Rng::with_seed(seed);
        let keys = KeySet::of_prefixes((0..seed % 5).map(|_| random_key(random)));
        let mut source = Source::new(map_of(5, Mode::Raft), keys);
        let (mut first, mut own) = (source.view(), source.view());
        for _ in 0..150 {
            source.apply(&source.random_change(random));
            assert_eq!(source.serve(&mut own, MapFetch::default(), |_| {}), 1, "seed {seed}");
            let (key, map) = (random_key(random), &source.map);
            assert!(!source.keys.holds(&key) || own.find(&key).range == map.find(&key).range);
            for end in source.keys.spans().iter().map(|span| span.end.as_deref()) {
                assert_eq!(own.find_before(end).range, map.find_before(end).range, "seed {seed}");
            }
        }
        source.serve(&mut first, MapFetch::default(), |_| {});
        let Outcome::RangeMap(whole) = source.topology() else { panic!("it fits a frame") };
        assert_eq!(Topology::from_bytes(&whole).unwrap().ranges, own, "seed {seed}");
        let mut ids = (0..=own.layout().next_id().0).map(RangeId);
        assert!(ids.all(|range| own.is_retired(range) == source.map.is_retired(range)));
        hidden += source.map.ranges().len() - own.ranges().len();
    }
    assert!(hidden > 100, "only {hidden} ranges were hidden");
}

#[test]
fn large_view_arrives_in_pages_while_its_map_changes() {
    let mut source = Source::new(large_map(8_000), KeySet::of_prefixes(["orders/of/this/user/"]));
    let (mut own, mut fetch) = (source.view(), MapFetch::default());
    fetch.reload();
    let change = |it: &mut Source| it.apply(&Change::SetAutomatic(!it.map.layout().is_automatic()));
    assert_eq!(source.serve(&mut own, fetch, change), 3, "two pages and a difference");
}

#[test]
fn answers_fit_a_frame_although_masked_bounds_are_longer() {
    let mut source = Source::new(large_map(600), KeySet::of_prefixes([[b'a'; 4_000]]));
    let mut own = source.view();
    for range in (1..=550).map(RangeId) {
        source.apply(&Change::SetMode { range, version: 1, mode: Mode::Chain });
    }
    assert!(source.serve(&mut own, MapFetch::default(), |_| {}) > 1);
    assert!(matches!(source.topology(), Outcome::MapPart(_)));
}

#[test]
fn users_of_one_shard_receive_their_own_views() {
    let mut copies = ViewCopies::default();
    for prefix in ["a", "b", "a"] {
        let mut source =
            Source { copies, ..Source::new(large_map(5), KeySet::of_prefixes([prefix])) };
        let fetched = source.answer(&mut MapFetch::default(), MapQuery::Whole);
        assert!(matches!(fetched, Fetched::Map(map) if *map == source.view()));
        copies = source.copies;
    }
}

#[test]
fn answer_that_cannot_be_rewritten_is_refused() {
    let mut source = Source::new(large_map(1), KeySet::default());
    for kind in [Outcome::RangeMap, Outcome::MapPart, Outcome::Status, Outcome::Inventory] {
        assert_eq!(source.conceal(kind(SECRET.into())), Outcome::Rejected(Rejection::NotPermitted));
    }
}
