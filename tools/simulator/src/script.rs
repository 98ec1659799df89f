//! What scripts can do with a world: wait, send requests, and inject faults. All durations are
//! microseconds of virtual time.

use bytes::Bytes;
use palisade_access::Policy;
use palisade_clock::{Interval, Timestamp};
use palisade_shard::{ConnectionId, ReplicaView};
use palisade_wire::{
    Lapse, MAX_PAGE_ROWS, Mode, NodeId, Operation, Outcome, PeerAddress, RangeId, ReadKind,
    Request, Row, ScanRequest, SessionId, ShardStatus, TxnId,
};

use crate::{
    CommitCounts, PlanCounts, Violation, World,
    clients::{ClientSend, put},
    clock::timestamp,
    invariants::{Leftovers, ReplicaCounts, named},
    operator,
    world::FIRST_OWN_CONNECTION,
};

/// Interval between two checks of what a script waits for.
const LOOK_US: u64 = 10_000;

/// Tries of a request for a key, and the time limit of each.
const TRIES: usize = 200;
const TRY_US: u64 = 5_000_000;

/// Pause between two of these tries.
const RETRY_US: u64 = 100_000;

impl World {
    /// Runs until a condition holds, for at most `most_us`. Returns false if it does not hold by
    /// then, or if an invariant is violated first.
    pub fn wait_for(&mut self, most_us: u64, is_so: impl Fn(&Self) -> bool) -> bool {
        let until_us = self.now_us + most_us;
        while !is_so(self) {
            if self.now_us >= until_us || self.violation.is_some() {
                return false;
            }
            self.run_for(LOOK_US);
        }
        true
    }

    /// Runs until a range in Raft mode has a leader, and returns it.
    ///
    /// # Panics
    /// If there is none within ten seconds.
    pub fn await_leader(&mut self, range: RangeId) -> PeerAddress {
        let found = self.wait_for(10_000_000, |world| world.leader(range).is_some());
        assert!(found, "no replica leads {range}: {:?}", self.violation);
        self.leader(range).expect("it was found just now")
    }

    /// Returns the leader of a range in Raft mode. If several replicas consider themselves leader,
    /// the one of the latest term.
    pub fn leader(&self, range: RangeId) -> Option<PeerAddress> {
        operator::leader_of(self, range)
    }

    /// Returns the view of a replica, or `None` if its node is down or does not have it.
    pub fn view(&self, at: PeerAddress, range: RangeId) -> Option<ReplicaView<'_>> {
        self.shard(at)?.view(range)
    }

    /// Returns the policy that a shard trusts, or `None` if it is down or trusts none.
    pub fn policy(&self, at: PeerAddress) -> Option<&Policy> {
        let now = self.nodes[usize::from(at.node.0)].now(self.now_us);
        Some(self.shard(at)?.policy(now.monotonic_us)?)
    }

    /// Returns the views of all replicas at a shard. None while its node is down.
    pub fn views_at(&self, at: PeerAddress) -> impl Iterator<Item = ReplicaView<'_>> {
        self.shard(at).into_iter().flat_map(|shard| shard.views())
    }

    /// Sends a request to a shard and runs until the answer arrives. Returns `None` if none arrives
    /// within `most_us`.
    pub fn ask(&mut self, to: PeerAddress, operation: Operation, most_us: u64) -> Option<Outcome> {
        let connection = self.send(to, operation);
        self.answer(connection, most_us)
    }

    /// Sends a request. The connection returned identifies its answer.
    pub fn send(&mut self, to: PeerAddress, operation: Operation) -> ConnectionId {
        self.send_request(to, Request::new(1, operation))
    }

    /// Sends a request with its flags, like [`World::send`].
    pub fn send_request(&mut self, to: PeerAddress, request: Request) -> ConnectionId {
        self.script.next_question += 1;
        let connection = ConnectionId(FIRST_OWN_CONNECTION + self.script.next_question);
        self.send_requests(vec![ClientSend { to, connection, request, breaks: false }]);
        connection
    }

    /// Runs until a request is answered. Returns `None` if that takes longer than `most_us`.
    pub fn answer(&mut self, connection: ConnectionId, most_us: u64) -> Option<Outcome> {
        let has_come = |world: &Self| world.script.answers.iter().any(|(to, _)| *to == connection);
        if !self.wait_for(most_us, has_come) {
            return None;
        }
        let place = self.script.answers.iter().position(|(to, _)| *to == connection)?;
        Some(self.script.answers.swap_remove(place).1.outcome)
    }

    /// Returns a put of a value to the script's key of a range, under a new transaction id.
    ///
    /// # Panics
    /// If there is no such range.
    pub fn put_operation(&mut self, range: RangeId, value: u8) -> Operation {
        self.script.next_question += 1;
        let txn = TxnId { session: SessionId(u64::MAX), sequence: self.script.next_question };
        let key = self.script_key(range);
        let value = Bytes::from(vec![value; 8]);
        put(range, txn, self.in_a_minute(), key, value)
    }

    /// Returns the simulated time since the start, in microseconds.
    pub fn now_us(&self) -> u64 {
        self.now_us
    }

    /// Returns the timestamp a minute from now: in the cluster's own time, or else in true time.
    pub fn in_a_minute(&self) -> Timestamp {
        let mut times = (0..self.nodes.len()).filter_map(|node| self.reading(node).time);
        let kept_ts = times.find(|time| *time != Interval::UNKNOWN).map(Interval::last_passed);
        kept_ts.unwrap_or(timestamp(self.now_us)).saturating_add_us(60_000_000)
    }

    /// Returns a get of the script's key of a range.
    ///
    /// # Panics
    /// If there is no such range.
    pub fn get_operation(&self, range: RangeId) -> Operation {
        Operation::Get { range, key: self.script_key(range), kind: ReadKind::Latest }
    }

    /// Returns the key that scripts use in a range.
    ///
    /// # Panics
    /// If there is no such range.
    pub fn script_key(&self, range: RangeId) -> Bytes {
        let descriptor = self.ranges.get(range).or_else(|| self.latest_ranges().get(range));
        let descriptor = descriptor.expect("scripts name ranges that exist");
        [&descriptor.start[..], b"\0script"].concat().into()
    }

    /// Cuts all links between these nodes and the others.
    pub fn isolate(&mut self, nodes: &[u16]) {
        let all = self.nodes.iter().map(|node| node.id);
        let (inside, outside): (Vec<_>, Vec<_>) = all.partition(|id| nodes.contains(&id.0));
        self.network.part(&inside, &outside);
    }

    /// Cuts the link from one node to another, in this direction only.
    pub fn cut(&mut self, from: u16, to: u16) {
        self.network.cut(NodeId(from), NodeId(to));
    }

    /// Makes all messages between a node and the others take longer, in each direction.
    pub fn slow_network(&mut self, node: u16, by_us: u64) {
        for other in (0..self.nodes.len() as u16).filter(|other| *other != node) {
            self.slow_link(node, other, by_us);
        }
    }

    /// Makes all messages between two nodes take longer, in each direction.
    pub fn slow_link(&mut self, one: u16, other: u16, by_us: u64) {
        self.network.slow_down(NodeId(one), NodeId(other), by_us);
    }

    /// Makes the messages between nodes that hand locks over take longer, so others overtake them.
    pub fn slow_hand_overs(&mut self, by_us: u64) {
        self.network.hand_over_delay_us = by_us;
    }

    /// Restores all links.
    pub fn mend(&mut self) {
        self.network.mend();
    }

    /// Pauses a node for a duration. Its clocks go on.
    pub fn pause(&mut self, node: usize, duration_us: u64) {
        self.nodes[node].paused_until_us = self.now_us + duration_us;
    }

    /// Stops one shard of a node for a duration, while the others go on.
    pub fn hang_shard(&mut self, node: usize, shard: usize, duration_us: u64) {
        self.nodes[node].shards[shard].hung_until_us = self.now_us + duration_us;
    }

    /// Sets a node's wall clock to the edge of its normal bound, ahead of true time or behind it.
    pub fn set_wall_clock(&mut self, node: usize, ahead: bool) {
        self.nodes[node].clock.set_to_edge(ahead);
    }

    /// Sets the reported error bound of a node's wall clock to `times` its normal value, and the
    /// clock to a random offset within that.
    pub fn unsure_clock(&mut self, node: usize, times: u64) {
        self.nodes[node].clock.become_unsure(times, &mut self.random.clock);
    }

    /// Damages all tables of a node on its disk.
    ///
    /// # Panics
    /// If the node is down, or has no tables.
    pub fn damage_tables(&mut self, node: usize) {
        self.nodes[node].has_damaged_table = true;
        for slot in &mut self.nodes[node].shards {
            let runtime = slot.runtime.as_mut().expect("the node runs");
            assert!(
                runtime.tables_mut().damage_all(&mut self.random.disk),
                "n{node} has no tables"
            );
        }
    }

    /// Makes the disks of a node lose their next write of a table, or write it to another slot.
    ///
    /// # Panics
    /// If the node is down.
    pub fn lose_table_write(&mut self, node: usize, is_misdirected: bool) {
        self.nodes[node].has_damaged_table = true;
        for slot in &mut self.nodes[node].shards {
            slot.runtime.as_mut().expect("the node runs").tables_mut().lose_write(is_misdirected);
        }
    }

    /// Holds back the writes of a node's tables, or lets them continue. Its log is not affected.
    ///
    /// # Panics
    /// If the node is down.
    pub fn hold_table_writes(&mut self, node: usize, held: bool) {
        for slot in &mut self.nodes[node].shards {
            slot.runtime.as_mut().expect("the node runs").tables_mut().holds_writes = held;
        }
    }

    /// Returns the memory of a node's rows and entries, in bytes.
    pub fn memory_bytes(&self, node: usize) -> u64 {
        let shards = self.nodes[node].shards.iter().filter_map(|slot| slot.shard());
        shards.map(|shard| shard.memory_bytes()).sum()
    }

    /// Names all nodes in the configuration of one, for its next start.
    pub fn configure_all_nodes(&mut self, node: usize) {
        self.nodes[node].names_all = true;
    }

    /// Returns how many damaged tables a node has found since its start.
    pub fn damaged_tables(&self, node: usize) -> u64 {
        self.statuses(node).map(|status| status.storage.damaged_tables).sum()
    }

    /// Returns how often a node has read the state of a replica to compare it with the others.
    pub fn compared_states(&self, node: usize) -> u64 {
        self.statuses(node).map(|status| status.compared_states).sum()
    }

    /// Returns the status of each running shard of a node.
    pub fn statuses(&self, node: usize) -> impl Iterator<Item = ShardStatus> {
        let now = self.nodes[node].now(self.now_us);
        let shards = self.nodes[node].shards.iter().filter_map(|slot| slot.shard());
        shards.map(move |shard| shard.status(now))
    }

    /// Holds back the syncs of all shards of a node, or lets them continue.
    pub fn hold_syncs(&mut self, node: usize, held: bool) {
        for shard in 0..self.nodes[node].shards.len() {
            self.hold_syncs_of_shard(node, shard, held);
        }
    }

    /// Holds back the syncs of one shard of a node, or lets them continue. A sync in flight ends as
    /// usual.
    pub fn hold_syncs_of_shard(&mut self, node: usize, shard: usize, held: bool) {
        self.nodes[node].shards[shard].syncs_held = held;
        self.sync(node, shard);
    }

    /// Returns the replica that sequences the writes of a range. Runs until there is a leader in
    /// Raft mode. In chain mode, returns the head by the latest range map, which may be down.
    ///
    /// # Panics
    /// If there is no such range, or no leader within ten seconds.
    pub fn await_sequencer(&mut self, range: RangeId) -> PeerAddress {
        let latest = self.latest_ranges().get(range).expect("scripts name ranges that exist");
        match latest.mode {
            Mode::Raft => self.await_leader(range),
            Mode::Chain => latest.members[0],
        }
    }

    /// Returns that replica without waiting, or `None` if there is no such range or no leader.
    pub fn sequencer(&self, range: RangeId) -> Option<PeerAddress> {
        let latest = self.latest_ranges().get(range)?;
        match latest.mode {
            Mode::Raft => self.leader(range),
            Mode::Chain => Some(latest.members[0]),
        }
    }

    /// Returns the range of a key in the latest range map.
    pub fn range_of(&self, key: &[u8]) -> RangeId {
        self.latest_ranges().find(key).range
    }

    /// Sends a request to the range that holds a key at the time, until it is not rejected.
    ///
    /// # Errors
    /// The last answer, after 200 tries.
    pub fn ask_range_of(
        &mut self,
        key: &[u8],
        operation: impl Fn(RangeId) -> Operation,
    ) -> Result<Outcome, String> {
        let mut last = None;
        for _ in 0..TRIES {
            let range = self.range_of(key);
            last = self.sequencer(range).and_then(|to| self.ask(to, operation(range), TRY_US));
            match last {
                None | Some(Outcome::Rejected(_)) => self.run_for(RETRY_US),
                Some(outcome) => return Ok(outcome),
            }
        }
        Err(format!("{} answers {last:?}, violation: {:?}", self.range_of(key), self.violation))
    }

    /// Reads the rows of all ranges, page by page.
    ///
    /// # Errors
    /// The answer of a range that returns no page.
    pub fn rows(&mut self, kind: ReadKind) -> Result<Vec<Row>, String> {
        let (mut rows, mut resume) = (Vec::new(), Some(Bytes::new()));
        while let Some(begin) = resume {
            let outcome = self.ask_range_of(&begin, |range| {
                let (begin, max_rows) = (begin.clone(), MAX_PAGE_ROWS);
                let scan = ScanRequest {
                    range,
                    begin,
                    end: None,
                    backward: false,
                    max_rows,
                    after_ts: None,
                };
                Operation::Scan { scan, kind }
            })?;
            let Outcome::Page { page, .. } = outcome else {
                return Err(format!("{outcome:?} answers a scan"));
            };
            rows.extend(page.rows);
            resume = page.resume;
        }
        Ok(rows)
    }

    /// Returns how the plans have ended so far.
    pub fn plan_counts(&self) -> PlanCounts {
        self.plans.counts()
    }

    /// Returns the numbers of staged, one-shot and batched commits so far.
    pub fn commit_counts(&self) -> CommitCounts {
        CommitCounts {
            flushed_chunks: self.invariants.chunks.flushed(),
            batches: self.invariants.forms.batches(),
            ..self.clients.commit_counts()
        }
    }

    /// Returns a plan that has not ended, or a replica or slot that an ended one has left.
    pub fn leftover(&self) -> Option<Violation> {
        let map = self.latest_ranges();
        let is_member = |at: &PeerAddress| {
            map.node(at.node).is_some() && !self.nodes[usize::from(at.node.0)].lost
        };
        let mut shards = self.shards().filter(|(at, _)| is_member(at));
        named(Leftovers::NAME, shards.try_for_each(|(at, it)| Leftovers::check(at, it, map))).err()
    }

    /// Returns a range that does not have the number of replicas that is set.
    pub fn wrong_replicas(&self) -> Option<Violation> {
        named(ReplicaCounts::NAME, ReplicaCounts::check(self.latest_ranges())).err()
    }

    /// Returns the bytes that the running shards have written to tables since their starts.
    pub fn table_written_bytes(&self) -> u64 {
        let slots = self.nodes.iter().flat_map(|node| &node.shards);
        slots.filter_map(|slot| Some(slot.runtime.as_ref()?.tables().written_bytes)).sum()
    }

    /// Makes the syncs of a node slow for a duration: 50 ms to 2 s each.
    pub fn slow_disk(&mut self, node: usize, duration_us: u64) {
        self.nodes[node].slow_disk_until_us = self.now_us + duration_us;
    }

    /// Fills the disk of a node for good, so fast that each log has only `left_bytes` of files.
    ///
    /// # Panics
    /// If the node is down.
    pub fn fill_disk(&mut self, node: usize, left_bytes: u64) {
        self.nodes[node].full_disk_until_us = u64::MAX;
        for slot in &mut self.nodes[node].shards {
            slot.runtime.as_mut().expect("the node runs").log_mut().limit_files(left_bytes);
        }
    }

    /// Makes room on a disk that [`World::fill_disk`] has filled.
    pub fn free_disk(&mut self, node: usize) {
        self.nodes[node].full_disk_until_us = 0;
    }

    /// Gives the shards of a node a data limit of so many slots, until its next start.
    pub fn limit_data(&mut self, node: usize, slots: u32) {
        let runtimes = self.nodes[node].shards.iter_mut().filter_map(|it| it.runtime.as_mut());
        runtimes.for_each(|runtime| runtime.tables_mut().limit_slots = slots);
    }

    /// Returns the duties that the shards of a node do not keep up.
    pub fn lapses(&self, node: usize) -> Vec<Lapse> {
        self.statuses(node).flat_map(|status| status.lapses).collect()
    }

    /// Makes one caller watch all ranges from its next operation on, without a pause.
    pub fn watch_steadily(&mut self) {
        self.clients.watch_steadily();
    }

    /// Returns how far that watch is behind true time, or `None` if it has ended.
    pub fn watch_lag_us(&self) -> Option<u64> {
        let seen_us = self.clients.watched_ts()?.physical_us();
        Some(timestamp(self.now_us).physical_us().saturating_sub(seen_us))
    }

    /// Stops the clients, and checks their histories.
    ///
    /// # Errors
    /// The first violation of an invariant in the run so far.
    pub fn verdict(&mut self) -> Result<(), Violation> {
        self.clients.stop(self.now_us)?;
        match self.violation.take() {
            Some(violation) => Err(violation),
            None => self.clients.check_histories(),
        }
    }

    /// Returns the number of Raft terms that have had a leader, over all ranges.
    pub fn elections(&self) -> u64 {
        self.invariants.elections()
    }
}
