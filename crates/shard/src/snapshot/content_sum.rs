//! The checksum of the values in a range's state, which replicas compare.
//!
//! It uses no encoder of the log or of snapshots, so those may differ between two replicas. The
//! structs are taken apart without `..`: a new field does not build until it is added here. The
//! result for an existing state changes only with a cluster version.

use std::{mem, net::IpAddr};

use palisade_clock::Timestamp;
use palisade_map::{
    Child, Host, NodeDescriptor, NodeLocation, Parent, Placement, Plan, RangeDescriptor, RangeMap,
};
use palisade_storage::{Engine, FetchedRows, RowReader, Wanted, row_bytes};
use palisade_txn::{
    CommitCommand, Decided, Fingerprint, Installed, OutcomePieces, Prepare, Prepared,
};
use palisade_wire::{Evaluation, Mode, Origin, PeerAddress, RangeId, RestoreMark, Span, TxnId};

use super::items::{change_feeds_item, read_leases_item};
use crate::state::{Applied, ControlState, DataState, RangeState};

// The tags of the fields. Those below 16 belong to the outcomes.
const HEAD: u8 = 16;
const ROW: u8 = 17;
const RESTORE: u8 = 18;
const PREPARED: u8 = 19;
const DECIDED: u8 = 20;
const RANGE: u8 = 21;
const NODE: u8 = 22;
const VERSION: u8 = 23;
/// A field of the item before it.
const FIELD: u8 = 24;
/// An optional field without a value, or the end of a list.
const NONE: u8 = 25;
const LAYOUT: u8 = 26;
const PLAN: u8 = 27;
const RECOVERED: u8 = 28;
const STAGED: u8 = 29;
const EVALUATION: u8 = 30;
const REPLICAS: u8 = 31;
const POLICY: u8 = 32;
const CHANGE_FEEDS: u8 = 33;
const READ_LEASES: u8 = 34;

/// The checksum of a state as it was at the start, computed in parts while the state changes.
#[derive(Debug)]
pub(crate) struct ContentSum {
    sum: Fingerprint,
    /// The outcomes that are not added yet.
    outcomes: OutcomePieces,
    rows: RowReader,
}

impl ContentSum {
    /// Begins with everything but the outcomes and the rows.
    /// The rows are read as of `at_ts`, whose versions must be kept meanwhile.
    pub(crate) fn new(applied: &Applied, at_ts: Timestamp) -> Self {
        let mut sum = Fingerprint::new();
        sum.add_numbers(HEAD, [applied.digest.into(), applied.engine.last_ts().to_bits()]);
        let outcomes = match &applied.state {
            RangeState::Data(data) => {
                let DataState { outcomes, distributed, restore, change_feeds, read_leases, .. } =
                    &**data;
                let RestoreMark { begun_ts, ended_ts } = restore;
                sum.add_numbers(RESTORE, [begun_ts.to_bits()]);
                add_list(&mut sum, ended_ts.map(|ts| [ts.to_bits()]));
                // The records have only one encoding, which changes only with a cluster version.
                if let Some(encoded) = change_feeds_item(change_feeds) {
                    sum.add(CHANGE_FEEDS, &encoded);
                }
                if let Some(encoded) = read_leases_item(read_leases) {
                    sum.add(READ_LEASES, &encoded);
                }
                distributed.prepared.iter().for_each(|prepared| add_prepared(&mut sum, prepared));
                for (txn, expires_ts) in distributed.stages.iter() {
                    sum.add_numbers(STAGED, [expires_ts.to_bits()]);
                    add_txn(&mut sum, txn);
                }
                for (txn, Decided { commit_ts, expires_ts, participants }) in
                    distributed.decided.sorted()
                {
                    sum.add_numbers(DECIDED, [commit_ts.to_bits(), expires_ts.to_bits()]);
                    add_txn(&mut sum, txn);
                    add_ranges(&mut sum, participants);
                }
                outcomes.to_pieces()
            }
            RangeState::Control(control) => {
                let ControlState { map, version, recovered, policy } = &**control;
                sum.add_numbers(VERSION, [version.0.into()]);
                map.ranges().iter().for_each(|range| add_range(&mut sum, range));
                map.nodes().iter().for_each(|node| add_node(&mut sum, node));
                if map.layout().number() > 0 {
                    add_layout(&mut sum, map);
                }
                recovered.chunks().iter().for_each(|chunk| sum.add(RECOVERED, &chunk.bytes));
                // A policy has only one encoding, which changes only with a cluster version.
                if let Some(encoded) = policy.encoded() {
                    sum.add(POLICY, encoded);
                }
                OutcomePieces::default()
            }
        };
        Self { sum, outcomes, rows: RowReader::all(at_ts) }
    }

    /// Returns the timestamp whose versions must be kept.
    pub(crate) fn at_ts(&self) -> Timestamp {
        self.rows.protected_ts()
    }

    /// Takes in rows that were waited for.
    pub(crate) fn take_in(&mut self, fetched: FetchedRows) {
        self.rows.take_in(fetched);
    }

    /// Adds about `part_bytes` of the state. Returns their number, and after the last part the
    /// checksum.
    ///
    /// # Errors
    ///
    /// The rows that come next, if they are not in memory.
    pub(crate) fn advance(
        &mut self,
        engine: &Engine,
        part_bytes: usize,
    ) -> Result<(usize, Option<u32>), Wanted> {
        let Self { sum, outcomes, rows } = self;
        let mut bytes = 0;
        while let Some(added) = outcomes.add_next_to(sum) {
            bytes += added;
            if bytes >= part_bytes {
                return Ok((bytes, None));
            }
        }
        let is_done = engine.read_rows(rows, |key, row| {
            let has_room = bytes < part_bytes;
            if has_room && let Some((ts, value)) = row {
                sum.add(ROW, key);
                sum.add_numbers(FIELD, [ts.to_bits()]);
                sum.add(FIELD, value);
                bytes += row_bytes(key, row);
            }
            has_room
        })?;
        Ok((bytes, is_done.then(|| mem::take(sum).finish())))
    }
}

fn add_prepared(sum: &mut Fingerprint, prepared: &Prepared) {
    let Prepared {
        index,
        prepare_ts,
        prepare,
        fingerprint: _,
        evaluation,
        footprint: _,
        installed,
    } = prepared;
    let Prepare {
        proposed_ts,
        txn,
        owner,
        start_ts,
        coordinator,
        participants,
        settled_below,
        expires_ts,
        reads,
        writes,
        is_alone,
        deadline_ts,
    } = &**prepare;
    let writes = CommitCommand::fingerprint(writes);
    sum.add_numbers(PREPARED, [*index, coordinator.0.into(), *settled_below, writes.into()]);
    sum.add_numbers(FIELD, [prepare_ts, proposed_ts, start_ts, expires_ts].map(|ts| ts.to_bits()));
    add_txn(sum, *txn);
    add_txn(sum, *owner);
    if *deadline_ts < Timestamp::MAX {
        sum.add_numbers(FIELD, [deadline_ts.to_bits()]);
    }
    add_ranges(sum, participants);
    for Span { begin, end } in reads {
        add_span(sum, begin, end.as_deref());
    }
    for chunk in prepared.chunks() {
        sum.add_numbers(STAGED, [chunk.index, (*is_alone).into()]);
    }
    if let Some(Installed { commit_ts, steps }) = *installed {
        sum.add_numbers(STAGED, [commit_ts.to_bits(), steps.into()]);
    }
    match evaluation {
        Evaluation::Holds(all) => {
            all.iter().for_each(|it| sum.add_numbers(FIELD, [it.cast_unsigned()]));
        }
        Evaluation::HoldsWithValues(all) => all.iter().for_each(|value| sum.add(FIELD, value)),
        Evaluation::Fails(condition) => sum.add_numbers(EVALUATION, [(*condition).into()]),
        Evaluation::Unknown => sum.add_numbers(EVALUATION, []),
    }
}

fn add_range(sum: &mut Fingerprint, descriptor: &RangeDescriptor) {
    let RangeDescriptor {
        range,
        mode,
        version,
        epoch,
        start,
        end,
        members,
        placement: Placement { replicas, learners },
        replaced,
        is_moving,
        is_tail_new,
        is_switching,
        origin,
    } = descriptor;
    sum.add_numbers(RANGE, [range.0.into(), *version, *epoch]);
    let flags = [*mode == Mode::Chain, *is_moving, *is_tail_new, *is_switching];
    sum.add_numbers(FIELD, flags.map(u64::from));
    add_span(sum, start, end.as_deref());
    [members, replicas, learners, replaced].into_iter().for_each(|list| add_shards(sum, list));
    if let Some(Origin { index, term, founders }) = origin {
        sum.add_numbers(FIELD, [*index, *term]);
        add_shards(sum, founders);
    }
}

fn add_layout(sum: &mut Fingerprint, map: &RangeMap) {
    let layout = map.layout();
    let (next_id, is_automatic) = (layout.next_id().0.into(), layout.is_automatic().into());
    sum.add_numbers(LAYOUT, [layout.number(), map.version(), next_id, is_automatic]);
    let resuming = layout.resuming().iter();
    add_list(
        sum,
        resuming.map(|(range, head)| [range.0.into(), head.map_or(u64::MAX, |it| it.0.into())]),
    );
    layout.chosen_keys().iter().for_each(|key| sum.add(FIELD, key));
    if let Some(settings) = layout.replicas() {
        sum.add(REPLICAS, &[settings.cluster().map_or(0, u8::from)]);
        for (span, count) in settings.spans() {
            sum.add(FIELD, &[count.into()]);
            add_span(sum, &span.begin, span.end.as_deref());
        }
    }
    for Plan { parents, children, is_chosen, is_sealing } in layout.plans() {
        sum.add_numbers(PLAN, [*is_chosen, *is_sealing].map(u64::from));
        add_list(sum, parents.iter().map(|Parent { range, version }| [range.0.into(), *version]));
        for Child { range, shard, start, end } in children {
            sum.add_numbers(FIELD, [range.0.into(), shard.0.into()]);
            add_span(sum, start, end.as_deref());
        }
    }
}

fn add_node(sum: &mut Fingerprint, descriptor: &NodeDescriptor) {
    let NodeDescriptor { node, version, is_drained, is_removed, zone, location, registrars } =
        descriptor;
    sum.add_numbers(NODE, [node.0.into(), *version, (*is_drained).into(), (*is_removed).into()]);
    sum.add(FIELD, zone.as_bytes());
    add_list(sum, registrars.iter().map(|node| [node.0.into()]));
    if let Some(NodeLocation { host, client_port, peer_port, size }) = location {
        match host {
            Host::Ip(IpAddr::V4(host)) => sum.add(FIELD, &host.octets()),
            Host::Ip(IpAddr::V6(host)) => sum.add(FIELD, &host.octets()),
            Host::Name(name) => sum.add(FIELD, name.as_bytes()),
        }
        sum.add_numbers(FIELD, [*client_port, *peer_port].map(u64::from));
        if let Some(size) = size {
            sum.add_numbers(FIELD, [size.shards, size.founder_shards].map(u64::from));
        }
    }
}

fn add_txn(sum: &mut Fingerprint, TxnId { session, sequence }: TxnId) {
    sum.add_numbers(FIELD, [session.0, sequence]);
}

fn add_span(sum: &mut Fingerprint, begin: &[u8], end: Option<&[u8]>) {
    sum.add(FIELD, begin);
    sum.add(if end.is_some() { FIELD } else { NONE }, end.unwrap_or_default());
}

fn add_ranges(sum: &mut Fingerprint, ranges: &[RangeId]) {
    add_list(sum, ranges.iter().map(|range| [range.0.into()]));
}

fn add_shards(sum: &mut Fingerprint, shards: &[PeerAddress]) {
    add_list(sum, shards.iter().map(|at| [at.node.0, at.shard.0].map(u64::from)));
}

fn add_list<const N: usize>(sum: &mut Fingerprint, list: impl IntoIterator<Item = [u64; N]>) {
    list.into_iter().for_each(|numbers| sum.add_numbers(FIELD, numbers));
    sum.add(NONE, &[]);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use palisade_map::{Bootstrap, Change, range_map_of_one_node};
    use palisade_storage::StoredData;
    use palisade_txn::Command;
    use palisade_wire::{Commit, CommitRequest, NodeId, SessionId};

    use super::*;

    /// Returns a state with two rows, their outcomes and a prepared transaction.
    fn keys(value: &'static str, prepared_value: &'static str) -> Applied {
        let ts = Timestamp::from_physical_us;
        let txn = |sequence| TxnId { session: SessionId(7), sequence };
        let commit = |sequence, commit| {
            let (txn, expires_ts) = (txn(sequence), ts(100));
            let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
            Command::Commit(CommitCommand { proposed_ts: ts(sequence), request })
        };
        let prepare = Prepare {
            proposed_ts: ts(3),
            txn: txn(3),
            owner: txn(4),
            start_ts: ts(1),
            coordinator: RangeId(2),
            participants: [RangeId(5)][..].into(),
            is_alone: false,
            deadline_ts: Timestamp::MAX,
            settled_below: 0,
            expires_ts: ts(100),
            reads: vec![Span { begin: "a".into(), end: None }],
            writes: Commit::new().put("user/44", prepared_value),
        };
        let commands = [
            commit(1, Commit::new().put("user/42", value)),
            commit(2, Commit::new().put("user/43", "Bob")),
            Command::Prepare(Box::new(prepare)),
        ];
        let mut state =
            Applied::in_memory(RangeState::Data(Box::default()), StoredData::default(), 0);
        commands.iter().for_each(|command| state.apply_command(command.to_payload(), ts(0)));
        Applied { digest: 9, ..state }
    }

    fn sum_of(state: &Applied, part_bytes: usize) -> u32 {
        let mut sum = ContentSum::new(state, state.engine.last_ts());
        (0..100).find_map(|_| sum.advance(&state.engine, part_bytes).unwrap().1).unwrap()
    }

    #[test]
    fn checksum_follows_the_values_and_not_the_parts() {
        let sum = sum_of(&keys("Ann", "Cy"), 1 << 20);
        assert_eq!(sum_of(&keys("Ann", "Cy"), 1), sum);
        assert_ne!(sum_of(&keys("Amy", "Cy"), 1 << 20), sum);
        assert_ne!(sum_of(&keys("Ann", "Di"), 1 << 20), sum);
    }

    #[test]
    fn checksum_of_range_0_follows_the_layout() {
        let first = range_map_of_one_node(NodeId(0), &["m".into()]);
        let (range, shards) = (RangeId(2), Default::default());
        let splits = ["m", "n", "o"].map(|key| Change::Split {
            range,
            version: 1,
            key: key.into(),
            shards,
            is_chosen: true,
        });
        let changes = splits.into_iter().chain([true, false].map(Change::SetAutomatic));
        let sums = changes.map(|change| {
            let mut state = ControlState::new(first.clone());
            state.map.apply(&change).unwrap();
            assert_eq!(state.map.ranges(), first.ranges());
            sum_of(
                &Applied::in_memory(RangeState::Control(Box::new(state)), StoredData::default(), 9),
                1,
            )
        });
        assert_eq!(sums.collect::<BTreeSet<_>>().len(), 5);
    }

    /// Programs of two releases compare these during an upgrade, and stop a node that differs.
    #[test]
    fn checksums_of_version_20_never_change() {
        let nodes = (0..3).map(NodeId).collect();
        let map = Bootstrap { nodes, shards: 2, ranges_per_mode: 1, only: None }.range_map();
        let control = RangeState::Control(Box::new(ControlState::new(map)));
        let states = [keys("Ann", "Cy"), Applied::in_memory(control, StoredData::default(), 9)];
        assert_eq!(states.map(|state| sum_of(&state, 1 << 20)), [1_084_818_475, 4_237_543_286]);
    }
}
