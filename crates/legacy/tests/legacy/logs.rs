//! The log of one shard: torn tails, damage, and the rules of applying.

use std::fs;

use palisade_legacy::{LegacyError, read_embedded};

use crate::written::{
    END, Node, PAGE_BYTES, PART, REPLACEMENT, SEGMENT_BYTES, commit, field, put, shown,
};

fn rows(node: &Node) -> String {
    shown(&read_embedded(node.path()).unwrap())
}

fn damage(node: &Node) -> String {
    let error = read_embedded(node.path()).unwrap_err();
    assert!(matches!(error, LegacyError::Damaged { .. }), "{error}");
    error.to_string()
}

/// Returns a log of three segments with one durable entry each.
fn three_segments() -> Node {
    let mut node = Node::new(0);
    node.entry(1, (1, 1), &put(1, "a", "1")).seal().sync();
    node.entry(1, (1, 2), &put(2, "b", "2")).seal().sync();
    node.entry(1, (1, 3), &put(3, "c", "3"));
    node
}

/// Encodes a state with the row `a=old` at timestamp 5, in which commit 1 of session 1 has run.
fn state() -> Vec<u8> {
    let session = [[1, 0, 5, 1].map(u64::to_le_bytes).as_flattened(), &[0; 14]].concat();
    let ts = 5_u64.to_le_bytes();
    [&[5][..], &ts, &[2], &field(session), &[3], &field("a"), &ts, &field("old")].concat()
}

#[test]
fn torn_tail_is_dropped_with_the_records_after_it() {
    let mut node = Node::new(0);
    let torn = node.entry(1, (1, 1), &put(1, "a", "1")).sync().end();
    node.entry(1, (1, 2), &put(2, "b", "2")).entry(1, (1, 3), &put(3, "c", "3"));
    node.seal().entry(1, (1, 4), &put(4, "d", "4"));
    assert_eq!(rows(&node), "a=1 b=2 c=3 d=4");
    node.flip(torn + 60);
    assert_eq!(rows(&node), "a=1");
}

#[test]
fn any_damaged_byte_of_a_durable_record_is_refused() {
    let (mut node, payload) = (Node::new(0), put(1, "a", "1"));
    node.entry(1, (1, 1), &payload).sync().entry(1, (1, 2), &put(2, "b", "2"));
    for position in PAGE_BYTES..PAGE_BYTES + 48 + payload.len() {
        node.flip(position);
        assert!(damage(&node).contains("the record at byte 4096 does not verify"));
        node.flip(position);
    }
}

#[test]
fn any_damaged_byte_of_a_segment_header_is_refused() {
    let node = three_segments();
    for position in (0..3).flat_map(|at| at * SEGMENT_BYTES..at * SEGMENT_BYTES + 56) {
        node.flip(position);
        damage(&node);
        node.flip(position);
    }
}

#[test]
fn segment_whose_start_was_interrupted_is_dropped() {
    let mut node = three_segments();
    node.sync().seal().entry(1, (1, 4), &put(4, "d", "4"));
    node.flip(3 * SEGMENT_BYTES + 40);
    assert_eq!(rows(&node), "a=1 b=2 c=3");
}

#[test]
fn missing_truncated_and_foreign_segments_are_refused() {
    let changed = |change: fn(&Node) -> std::io::Result<()>| {
        let node = three_segments();
        change(&node).unwrap();
        damage(&node)
    };
    let first = changed(|node| fs::remove_file(node.segment_path(0)));
    assert!(first.contains("segment 0 of the log is missing"), "{first}");
    let middle = changed(|node| fs::remove_file(node.segment_path(1)));
    assert!(middle.contains("the segment after it is missing"), "{middle}");
    let cut = changed(|it| fs::File::options().write(true).open(it.segment_path(2))?.set_len(5000));
    assert!(cut.contains("5000 bytes instead of 8192"), "{cut}");
    let empty = changed(|node| fs::write(node.segment_path(2), []));
    assert!(empty.contains("too short"), "{empty}");
    let twice = changed(|node| fs::copy(node.segment_path(1), node.segment_path(3)).map(drop));
    assert!(twice.contains("the same place in the log"), "{twice}");
    let other = changed(|it| fs::copy(Node::new(1).segment_path(0), it.segment_path(0)).map(drop));
    assert!(other.contains("another cluster, node or shard"), "{other}");
}

#[test]
fn files_of_other_programs_are_ignored_and_a_renamed_segment_is_read() {
    let node = three_segments();
    let last = node.segment_path(2);
    for name in [".DS_Store", "._00000000.seg", "Thumbs.db"] {
        fs::write(last.with_file_name(name), "litter").unwrap();
    }
    fs::create_dir(last.with_file_name("lost+found")).unwrap();
    fs::rename(&last, last.with_extension("bak")).unwrap();
    assert_eq!(rows(&node), "a=1 b=2 c=3");
}

#[test]
fn entry_replaces_those_from_its_index_on() {
    let mut node = three_segments();
    node.entry(1, (2, 2), &put(4, "d", "4"));
    assert_eq!(rows(&node), "a=1 d=4");
}

#[test]
fn gap_is_refused_until_a_complete_snapshot_covers_it() {
    let mut node = Node::new(0);
    node.entry(1, (1, 7), &put(2, "b", "covered")).entry(1, (1, 8), &put(3, "c", "3"));
    node.record(PART, 1, (1, 7), 0, &[]).record(PART, 1, (1, 7), 1, &state());
    assert!(damage(&node).contains("entries of range 1 are missing before entry 7"));
    node.record(END, 1, (1, 7), 2, &[]);
    assert_eq!(rows(&node), "a=old c=3");
}

#[test]
fn received_snapshot_replaces_all_entries() {
    let mut node = three_segments();
    node.record(PART, 1, (2, 2), 0, &[]).record(REPLACEMENT, 1, (2, 2), 1, &state());
    assert_eq!(rows(&node), "a=old");
}

#[test]
fn retried_commit_keeps_its_first_outcome() {
    let mut node = Node::new(0);
    node.record(PART, 1, (1, 1), 0, &[]).record(END, 1, (1, 1), 1, &state());
    let (failed, overwritten) = (commit(2, "a", "b", Some("failed")), put(4, "c", "first"));
    let deleted = commit(3, "b", "a", None);
    let of_snapshot = put(1, "a", "repeated");
    let commands = [
        &failed,
        &deleted,
        &failed,
        &overwritten,
        &put(5, "c", "last"),
        &overwritten,
        &of_snapshot,
    ];
    for (index, command) in (2..).zip(commands) {
        node.entry(1, (1, index), command);
    }
    let contents = read_embedded(node.path()).unwrap();
    assert_eq!(shown(&contents), "c=last");
    // Three commits took effect, and all were proposed at 10.
    assert_eq!((contents.rows[&b"c"[..]].ts, contents.last_ts), (12, 12));
}

#[test]
fn malformed_commands_and_snapshots_are_errors() {
    let of_command = |command: &[u8]| read_embedded(Node::new(0).entry(1, (1, 1), command).path());
    let of_state = |state: &[u8]| {
        let mut node = Node::new(0);
        read_embedded(node.record(PART, 1, (1, 1), 0, &[]).record(END, 1, (1, 1), 1, state).path())
    };
    let (command, state) = (put(1, "a", "1"), state());
    for length in 1..command.len() {
        let error = of_command(&command[..length]).unwrap_err().to_string();
        assert!(error.contains("range 1 can't be decoded"), "{error}");
    }
    assert!(
        of_command(&put(1, "", "1")).is_err() && of_command(&[command, vec![0]].concat()).is_err()
    );
    assert!(of_state(&state[..state.len() - 1]).is_err() && of_state(&[9]).is_err());
    assert!(of_state(&state[9..]).is_err(), "a row is newer than the snapshot");
}
