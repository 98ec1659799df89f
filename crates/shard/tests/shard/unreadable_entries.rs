//! A committed entry that this build can't decode, in a range without another replica.

use bytes::Bytes;
use palisade_replication::{Append, Entry, EntryKind};
use palisade_wire::{Commit, RangeId};

use crate::support::alone::{Alone, is_committed};

#[test]
#[should_panic(expected = "Entry(UnreadableEntry { range: RangeId(1), index: 3, cause: UnknownTag")]
fn shard_stops_at_a_command_of_an_unknown_kind() {
    let mut alone = Alone::new();
    assert!(is_committed(&alone.commit(Commit::new().put("key", "value"))));
    let view = alone.runtime.shard().view(RangeId(1)).unwrap();
    let (index, term) = (view.last_index() + 1, view.term());
    let payload = Bytes::from([&[0xff; 8][..], &[0; 8], &[99]].concat());
    let entry = Entry { index, term, kind: EntryKind::Command, payload };
    alone.runtime.write(vec![(RangeId(1), Append::Entry(entry))]).unwrap();
    alone.restart();
}
