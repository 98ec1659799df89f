//! Fetches from a journal, through the encoding of the messages.

use bytes::BytesMut;
use palisade_wire::{
    Decode, Encode, MAX_FRAME_BYTES, MapQuery, MapReply, Mode, NodeId, PeerAddress, RangeId,
    ShardId, decode_exact,
};

use super::{
    journal::{MAX_COPY_AGE, MAX_UPDATES},
    *,
};
use crate::{Change, MapUpdate, RangeDescriptor, RangeMap};

/// Range 0, and a shard that installs its changes.
struct Source {
    decided: RangeMap,
    map: RangeMap,
    journal: MapJournal,
}

impl Source {
    fn new(ranges: u32) -> Self {
        let bound = |id| if id == 0 { Vec::new() } else { format!("user/{id:08}").into_bytes() };
        let range = |id: u32| {
            let bounds = (bound(id.saturating_sub(1)), (id < ranges).then(|| bound(id)));
            RangeDescriptor::first((RangeId(id), Mode::Raft), bounds, vec![PeerAddress::default()])
        };
        let map = RangeMap::new(&[NodeId(0)], (0..=ranges).map(range).collect());
        Self { decided: map.clone(), map, journal: MapJournal::default() }
    }

    fn apply(&mut self, change: &Change) -> MapUpdate {
        let update = self.decided.apply(change).unwrap();
        self.journal.install(&mut self.map, &update);
        update
    }

    fn take_steps(&mut self, count: u64) {
        (0..count).for_each(|step| drop(self.apply(&Change::SetAutomatic(step % 2 == 0))));
    }

    fn split(&mut self) {
        let (plan, key, shards) = (self.map.layout().next_id(), b"a".into(), [ShardId(0); 2]);
        self.apply(&Change::Split { range: RangeId(1), version: 1, key, shards, is_chosen: false });
        self.apply(&Change::SealPlan(plan));
        self.apply(&Change::Succeed { plan, seal_index: 1, leader: NodeId(0) });
    }

    fn answer(&mut self, query: MapQuery) -> MapReply {
        sent(&self.journal.answer(&self.map, sent(&query)))
    }

    /// Brings a map up to date, and returns the replies. `meanwhile` runs before each, with its
    /// number.
    fn serve(&mut self, mut own: RangeMap, meanwhile: fn(&mut Self, usize)) -> Vec<MapReply> {
        let (mut fetch, mut replies) = (MapFetch::default(), Vec::new());
        while let Some(query) = fetch.next_query(own.version()) {
            assert!(replies.len() < 100, "the fetch does not end");
            meanwhile(self, replies.len());
            let reply = self.answer(query);
            fetch.receive(&reply).unwrap().into_updates().iter().for_each(|it| own.install(it));
            replies.push(reply);
        }
        assert!(own == self.map, "version {} instead of {}", own.version(), self.map.version());
        replies
    }
}

fn sent<T: Encode + Decode>(message: &T) -> T {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    assert!(out.len() < MAX_FRAME_BYTES / 2);
    decode_exact(out.freeze()).unwrap()
}

fn bytes_of(replies: &[MapReply]) -> usize {
    replies.iter().map(|reply| reply.bytes.len()).sum()
}

fn first_pages(replies: &[MapReply]) -> usize {
    replies.iter().filter_map(|reply| reply.page).filter(|page| page.offset_bytes == 0).count()
}

#[test]
fn bytes_of_a_split_do_not_grow_with_the_ranges() {
    let [few, many] = [10, 32_000].map(|ranges| {
        let mut source = Source::new(ranges);
        bytes_of(&source.serve(source.map.clone(), |source, _| source.split()))
    });
    // Each of six ids takes two more bytes.
    assert!(few < 400 && many <= few + 12, "{few} and {many} bytes");
}

#[test]
fn map_beyond_a_frame_arrives_in_pages_while_it_changes() {
    let mut source = Source::new(100_000);
    let first = source.map.clone();
    source.take_steps(MAX_UPDATES as u64);
    assert_eq!(source.answer(MapQuery::Since(0)).page, None);
    let replies = source.serve(first, |source, _| source.take_steps(10));
    assert!(bytes_of(&replies) > MAX_FRAME_BYTES);
    assert_eq!(first_pages(&replies), 1);
}

#[test]
fn pages_begin_again_once_their_copy_is_dropped() {
    let mut source = Source::new(10_000);
    let replies = source.serve(source.map.clone(), |source, number| match number {
        0 => source.take_steps(MAX_UPDATES as u64 + 1),
        1 => source.take_steps(MAX_COPY_AGE + 1),
        _ => {}
    });
    assert_eq!(first_pages(&replies), 2);
}

#[test]
fn update_that_later_ones_have_overtaken_is_found() {
    for (later, expected) in [(0, (1, 0)), (64, (2, 0)), (65, (3, 0)), (1025, (4, 1))] {
        let mut source = Source::new(2000);
        let mut own = source.map.clone();
        let switch = |id| Change::SetMode { range: RangeId(id), version: 1, mode: Mode::Chain };
        source.apply(&switch(1));
        (2..2 + later).for_each(|id| own.install(&source.apply(&switch(id))));
        let replies = source.serve(own, |_, _| {});
        assert_eq!((replies.len(), first_pages(&replies)), expected, "{later} later updates");
    }
}

#[test]
fn journal_restarts_after_a_whole_map() {
    let mut source = Source::new(10);
    let first = source.map.clone();
    source.decided.apply(&Change::SetAutomatic(true)).unwrap();
    source.decided.updates().iter().for_each(|it| source.journal.install(&mut source.map, it));
    let second = source.map.clone();
    source.split();
    assert_eq!([first, second].map(|own| first_pages(&source.serve(own, |_, _| {}))), [1, 0]);
}

#[test]
fn stray_pages_are_ignored_and_damaged_ones_refused() {
    let (mut source, mut fetch) = (Source::new(10_000), MapFetch::default());
    let first = source.answer(MapQuery::Whole);
    assert!(matches!(fetch.receive(&first), Ok(Fetched::Page)));
    assert!(matches!(fetch.receive(&first), Ok(Fetched::Stray)));
    let last = source.answer(fetch.next_query(0).unwrap());
    assert!(matches!(MapFetch::default().receive(&last), Ok(Fetched::Stray)));
    assert!(fetch.receive(&MapReply { bytes: last.bytes.slice(1..), ..last }).is_err());
    let checksum = first.page.unwrap().checksum;
    assert_eq!(source.answer(MapQuery::Page { checksum, offset_bytes: u64::MAX }), first);
}
