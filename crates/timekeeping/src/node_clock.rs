//! The clock of one node: follows the timekeeper, and takes that role with the lease of range 0.

use std::mem;

use palisade_clock::{Interval, Oscillator, Timestamp};
use palisade_wire::{ClockProblem, ClockState, ClusterVersion, ControlLease, NodeId};

use crate::{
    ceiling::Ceiling,
    config::{TimeConfig, TimeFault},
    contract::{Audience, MachineTime, Standing, TimeEffects, TimeInput},
    dispute::Dispute,
    era::{Era, TimeKind, TimeRecord},
    estimate::{Bounds, Estimate},
    limits::{BUSY_POLL_NS, CONFIRMATION_NS, IDLE_POLL_NS, ROUND_NS, WITNESS_NS, within_ns},
    message::{Offered, Relayed, Report, TimeMessage},
    peers::{Answer, Peers},
    probation::Probation,
    tenure::{Decision, Tenure},
    view::{Permit, Source, View},
};

/// A wall clock beyond the year 2100 counts as unset: timestamps end in 2112.
const MAX_WALL_US: u64 = 4_102_444_800_000_000;

/// The timekeeper with the latest term.
#[derive(Clone, Copy, Debug)]
struct Keeper {
    node: NodeId,
    term: u64,
    heard_ns: u64,
}

/// The clock of one node. Fields in nanoseconds are times on its oscillator.
#[derive(Debug)]
pub struct NodeClock {
    config: TimeConfig,
    /// The time of the last input.
    now: MachineTime,
    /// The start, or the end of the last suspension. Earlier times measure nothing.
    awake: Oscillator,
    /// False while the node must neither ask nor answer.
    takes_part: bool,
    /// True if an estimate ends with its confirmation. Timekeepers rely on that once all
    /// directories have version 21.
    needs_confirmation: bool,
    record: TimeRecord,
    writing: Option<TimeRecord>,
    written: TimeRecord,
    /// The cluster's time in the recorded era, or why it is unknown.
    estimate: Result<Estimate, ClockProblem>,
    witnessed_until_ns: u64,
    /// A permit that shards may read until the driver has published the next view.
    withdrawn: Option<Permit>,
    /// See [`Report::floor_us`]. Never decreases.
    floor_us: u64,
    is_floor_complete: bool,
    ceiling: Ceiling,
    /// Only with an estimate, and without a probation.
    dispute: Option<Dispute>,
    probation: Option<Probation>,
    contradictions: u64,
    peers: Peers,
    keeper: Option<Keeper>,
    tenure: Option<(Tenure, ControlLease)>,
    /// The peers to ask at the end of this step.
    audience: Option<Audience>,
    round_due_ns: u64,
}

impl NodeClock {
    /// Starts a clock from its durable record. `logged_ts` is the highest timestamp in the logs.
    pub fn new(
        config: TimeConfig,
        record: TimeRecord,
        logged_ts: Timestamp,
        now: MachineTime,
    ) -> Self {
        let mut clock = Self {
            config,
            now,
            awake: now.oscillator,
            takes_part: false,
            needs_confirmation: false,
            record,
            writing: None,
            written: record,
            estimate: Err(ClockProblem::Starting),
            witnessed_until_ns: 0,
            withdrawn: None,
            floor_us: logged_ts.physical_us() + 1,
            is_floor_complete: false,
            ceiling: Ceiling::default(),
            dispute: None,
            probation: None,
            contradictions: 0,
            peers: Peers::default(),
            keeper: None,
            tenure: None,
            audience: None,
            round_due_ns: 0,
        };
        clock.floor_us = clock.floor_us.max(clock.covered_us());
        if config.began_on_utc {
            // Leaving UTC needs the record of every member, and each start derives this again.
            clock.inherit_utc();
            clock.written = clock.record;
        }
        clock
    }

    /// Processes an input.
    ///
    /// # Panics
    ///
    /// On [`TimeInput::Written`] without a pending write.
    pub fn step(&mut self, input: TimeInput, now: MachineTime) -> TimeEffects {
        self.advance_to(now);
        let mut effects = TimeEffects::default();
        let is_standing = matches!(input, TimeInput::Standing(_));
        match input {
            TimeInput::Tick => self.tick(),
            TimeInput::Standing(standing) => self.set_standing(standing),
            TimeInput::Message(from, message) => effects.answer = self.receive(from, &message),
            TimeInput::Wanted(ts) => self.raise_ceiling(ts),
            TimeInput::Written => {
                self.written = self.writing.take().expect("a write is pending");
                self.ask(Audience::All);
            }
        }
        if is_standing || !self.has_time() {
            self.keep_time();
        }
        self.count_own_ceiling();
        if self.writing.is_none() && self.written != self.record {
            self.writing = Some(self.record);
            effects.write = self.writing;
        }
        effects.question = self.question();
        effects
    }

    /// Returns the state that the shards read.
    pub fn view(&self) -> View {
        let source = match self.probation {
            _ if self.record.is_on_utc => Source::Utc,
            Some(probation) if probation.leaves_ranges() => Source::Stopped(ClockProblem::Broken),
            _ if self.is_in_doubt() => Source::Stopped(ClockProblem::Contradicted),
            _ => match self.permit() {
                Ok(permit) => Source::Cluster(permit),
                Err(ClockProblem::Horizon) if self.now_ns() >= self.witnessed_until_ns => {
                    Source::Stopped(ClockProblem::Isolated)
                }
                Err(problem) => Source::Stopped(problem),
            },
        };
        let state = ClockState {
            problem: None,
            timekeeper: self.live_keeper().filter(|_| !self.record.is_on_utc),
            is_source_pending: self.has_time() && self.record.era.kind != self.config.wanted,
            contradictions: self.contradictions,
        };
        let (ceiling_us, covered_us) = (self.ceiling.safe_us(), self.covered_us());
        View { era: self.record.era, source, ceiling_us, covered_us, state }
    }

    /// Returns the time from a tick to the next one, in microseconds.
    pub fn next_tick_us(&self) -> u64 {
        let is_idle = |estimate: Estimate| {
            estimate.at(self.now_ns()).interval().earliest_us > self.record.ceiling_us
        };
        let is_idle = self.record.is_on_utc || self.estimate.is_ok_and(is_idle);
        (if is_idle { IDLE_POLL_NS } else { BUSY_POLL_NS }) / 1_000
    }

    /// Ends the clock after all shards have ended. Returns the record to write last, if there is
    /// one: a node without peers lowers its ceiling, so that its next start need not pass it.
    pub fn close(mut self, now: MachineTime) -> Option<TimeRecord> {
        self.advance_to(now);
        let permit = self.permit().ok().filter(|permit| permit.is_alone)?;
        let ceiling_us = permit.estimate.at(self.now_ns()).interval().latest_us.max(self.floor_us);
        (ceiling_us < self.record.ceiling_us).then_some(TimeRecord { ceiling_us, ..self.record })
    }

    fn now_ns(&self) -> u64 {
        self.now.oscillator.elapsed_ns
    }

    fn has_time(&self) -> bool {
        self.record.is_on_utc || self.estimate.is_ok()
    }

    /// Returns true if the node must neither serve by its estimate nor offer it.
    fn is_in_doubt(&self) -> bool {
        self.dispute.is_some() || self.probation.is_some()
    }

    /// Returns when an estimate ends for lack of a confirmation.
    fn expiry_ns(&self, estimate: &Estimate) -> u64 {
        let ends = self.needs_confirmation && !self.config.planted.is(TimeFault::KeepUnconfirmed);
        if ends { estimate.confirmed_until_ns() } else { u64::MAX }
    }

    /// Returns the timestamp for which the highest ceiling was requested.
    fn covered_us(&self) -> u64 {
        self.record.ceiling_us.saturating_sub(self.config.ceiling_lead_us())
    }

    fn live_keeper(&self) -> Option<NodeId> {
        self.keeper.filter(|it| self.now_ns() < it.heard_ns + WITNESS_NS).map(|it| it.node)
    }

    /// Returns the lease, if this node is the timekeeper of its era.
    fn lease(&self) -> Option<&ControlLease> {
        let (tenure, lease) = self.tenure.as_ref()?;
        // No era follows one on UTC without the record of this node.
        let keeps = self.record.is_on_utc || tenure.keeps(self.record.era);
        (keeps && tenure.is_current(self.now_ns())).then_some(lease)
    }

    fn permit(&self) -> Result<Permit, ClockProblem> {
        let estimate = self.estimate?;
        Ok(Permit {
            estimate,
            until_ns: self.witnessed_until_ns.min(self.expiry_ns(&estimate)),
            awake: (!self.config.planted.is(TimeFault::IgnoreSuspension)).then_some(self.awake),
            floor_us: self.floor_us,
            max_offset_us: self.config.max_offset_us,
            is_alone: self.lease().is_some_and(|lease| lease.members == [self.config.node]),
        })
    }

    fn report(&self) -> Report {
        let TimeRecord { era, basis, ceiling_us, is_on_utc } = self.record;
        let estimate = self.estimate.ok().filter(|_| !self.is_in_doubt());
        let confirmed_until_ns = estimate.map_or(0, |estimate| estimate.confirmed_until_ns());
        let accused = self.dispute.map(|dispute| dispute.keeper);
        let time = estimate.map(|estimate| Offered::Cluster(estimate.at(self.now_ns())));
        let wall = self.now.wall;
        Report {
            era,
            is_recorded: self.written.era == era && self.withdrawn.is_none(),
            basis,
            time: if is_on_utc { Some(Offered::Utc) } else { time },
            relayed: Relayed {
                confirmed_for_ns: confirmed_until_ns
                    .saturating_sub(self.now_ns())
                    .min(CONFIRMATION_NS),
                safe_ceiling_us: if self.needs_confirmation { self.ceiling.safe_us() } else { 0 },
            },
            keeper_term: self.lease().map(|lease| lease.term),
            contradicted_by: accused.or(self.probation.map(|probation| probation.accused)),
            wanted: self.config.wanted,
            wall_us: if wall.reading_us() < MAX_WALL_US { wall.reading_us() } else { 0 },
            // A source beyond the limit has stopped its node, and its figure may be a whole day.
            wall_bound_us: wall.bound_us().min(self.config.max_offset_us.saturating_add(1)),
            floor_us: self.floor_us.max(self.covered_us()),
            is_floor_complete: self.is_floor_complete,
            ceiling_us,
            recorded_ceiling_us: self.written.ceiling_us,
        }
    }

    /// Ends everything that has expired by `now`.
    fn advance_to(&mut self, now: MachineTime) {
        self.now = now;
        let now_ns = self.now_ns();
        if let Some(permit) = self.withdrawn.take() {
            self.floor_us = self.floor_us.max(permit.end_us(now_ns));
            self.is_floor_complete = true;
        }
        self.probation.take_if(|probation| probation.has_ended(now_ns));
        let ignores_suspension = self.config.planted.is(TimeFault::IgnoreSuspension);
        if now.oscillator.was_suspended_since(self.awake) && !ignores_suspension {
            self.drop_estimate(ClockProblem::Suspended);
            (self.awake, self.tenure) = (now.oscillator, None);
            // The oscillator may show the same time for questions before and after the suspension.
            self.config.nonce = self.config.nonce.wrapping_add(1);
        }
        if let Some(dispute) = self.dispute.filter(|dispute| dispute.has_timed_out(now_ns)) {
            self.distrust(Probation::after_answer(None, dispute.keeper, now_ns));
        }
        self.check_horizon();
    }

    /// Beyond the horizon, a later era may have begun without this node and its witnesses.
    fn check_horizon(&mut self) {
        if self.estimate.is_ok_and(|estimate| !self.is_within_horizon(&estimate)) {
            self.drop_estimate(ClockProblem::Horizon);
        }
    }

    fn is_within_horizon(&self, estimate: &Estimate) -> bool {
        estimate.at(self.now_ns()).interval().bound_us() <= self.config.max_offset_us
            && self.now_ns() < self.expiry_ns(estimate)
    }

    fn drop_estimate(&mut self, problem: ClockProblem) {
        // The node may have served beyond its confirmation, before it needed one.
        let served = self.permit().ok().filter(|_| self.probation.is_none());
        let served = served.map(|permit| Permit { until_ns: self.witnessed_until_ns, ..permit });
        self.withdrawn = self.withdrawn.or(served);
        (self.estimate, self.witnessed_until_ns, self.dispute) = (Err(problem), 0, None);
    }

    /// Stops serving by the present era, because a later one was proposed.
    fn enter(&mut self, era: Era) {
        self.drop_estimate(ClockProblem::Starting);
        (self.record.era, self.record.is_on_utc) = (era, false);
        if era.kind == TimeKind::Utc {
            self.record.basis = self.record.basis.max(era);
        }
    }

    fn inherit_utc(&mut self) {
        if self.record.era == Era::NONE {
            self.enter(Era::INHERITED);
            self.record.is_on_utc = true;
        }
    }

    fn set_estimate(&mut self, estimate: Estimate) {
        self.estimate = Ok(estimate);
        self.record.basis = self.record.basis.max(self.record.era);
    }

    /// Takes in that no later era than the recorded one had begun at `at_ns`.
    fn witness(&mut self, at_ns: u64) {
        self.witnessed_until_ns = self.witnessed_until_ns.max(at_ns + WITNESS_NS);
    }

    fn ask(&mut self, audience: Audience) {
        self.audience = self.audience.max(Some(audience));
    }

    fn tick(&mut self) {
        let awaits_records = self.lease().is_some() && !self.has_time();
        // Nodes on UTC need no witness, so only their timekeeper asks.
        let needs_round = !self.record.is_on_utc || self.tenure.is_some();
        if awaits_records || needs_round && self.now_ns() >= self.round_due_ns {
            self.ask(Audience::All);
        } else if let Some(keeper) = self.live_keeper()
            && keeper != self.config.node
            && !self.record.is_on_utc
        {
            self.ask(Audience::Node(keeper));
        }
    }

    fn question(&mut self) -> Option<(Audience, TimeMessage)> {
        let audience = self.audience.take().filter(|_| self.takes_part)?;
        let (nonce, asked_ns) = (self.config.nonce, self.now_ns());
        if audience == Audience::All {
            self.round_due_ns = asked_ns + if self.has_time() { ROUND_NS } else { ROUND_NS / 4 };
        }
        Some((audience, TimeMessage { is_answer: false, nonce, asked_ns, report: self.report() }))
    }

    fn raise_ceiling(&mut self, ts: Timestamp) {
        if self.view().needs_ceiling_for(ts) {
            // One write then covers all reads of the past.
            let now_us = self.estimate.map_or(0, |it| it.at(self.now_ns()).interval().earliest_us);
            let ceiling_us = ts.physical_us().max(now_us) + self.config.ceiling_lead_us();
            self.record.ceiling_us = ceiling_us.min(Interval::UNKNOWN.latest_us);
            self.ask(Audience::All);
        }
    }

    fn count_own_ceiling(&mut self) {
        let (node, ceiling_us) = (self.config.node, self.written.ceiling_us);
        self.ceiling.recorded(node, ceiling_us);
        // No era begins without the only voter.
        let is_only_voter = self.lease().is_some_and(|lease| lease.voters == [node]);
        if is_only_voter || self.config.planted.is(TimeFault::SingleCeiling) {
            self.ceiling.accept(ceiling_us);
        }
    }

    /// Takes in a message. Returns the answer, if it is a question.
    fn receive(&mut self, from: NodeId, message: &TimeMessage) -> Option<TimeMessage> {
        let TimeMessage { is_answer, nonce, asked_ns, ref report } = *message;
        let now_ns = self.now_ns();
        let oldest_ns = self.awake.elapsed_ns.max(now_ns.saturating_sub(WITNESS_NS));
        let is_awaited = nonce == self.config.nonce && (oldest_ns..=now_ns).contains(&asked_ns);
        if !self.takes_part || from == self.config.node || is_answer && !is_awaited {
            return None;
        }
        // An era may have ended before this node was a member. Only a timekeeper knows.
        let may_enter = self.record.era != Era::NONE || is_answer && report.keeper_term.is_some();
        if report.era > self.record.era && may_enter {
            self.enter(report.era);
        }
        self.record.basis = self.record.basis.max(report.basis);
        self.record.ceiling_us = self.record.ceiling_us.max(report.ceiling_us);
        if report.era == self.record.era {
            self.ceiling.recorded(from, report.recorded_ceiling_us.min(report.ceiling_us));
            self.ceiling.accept(report.relayed.safe_ceiling_us);
        }
        if let Some(term) = report.keeper_term {
            self.hear_keeper(from, term);
        }
        if is_answer {
            self.receive_answer(from, Answer { asked_ns, received_ns: now_ns, report: *report });
            return None;
        }
        let has_news = match self.lease() {
            // Only the accusations in answers count, because those are recent.
            Some(_) => report.contradicted_by == Some(self.config.node),
            None => !self.has_time() && report.keeper_term.is_some(),
        };
        if has_news {
            self.ask(Audience::Node(from));
        }
        let mut report = self.report();
        // The next era would not wait for a node that the lease does not list.
        report.keeper_term.take_if(|_| self.lease().is_some_and(|it| !it.members.contains(&from)));
        Some(TimeMessage { is_answer: true, nonce, asked_ns, report })
    }

    fn hear_keeper(&mut self, node: NodeId, term: u64) {
        if self.keeper.is_none_or(|known| known.term <= term) {
            self.keeper = Some(Keeper { node, term, heard_ns: self.now_ns() });
            self.tenure.take_if(|(_, lease)| lease.term < term);
            if let Some(dispute) = &mut self.dispute {
                dispute.hear_of_lease(node);
            }
        }
    }

    fn receive_answer(&mut self, from: NodeId, answer: Answer) {
        self.peers.insert(from, answer);
        let Answer { asked_ns, report, .. } = answer;
        if report.era != self.record.era || report.era == Era::NONE {
            return;
        }
        match report.time {
            Some(Offered::Utc) => self.record.is_on_utc = true,
            Some(Offered::Cluster(bounds)) => self.narrow(from, self.estimate_of(bounds, &answer)),
            None if report.contradicted_by == Some(from) => self.acquit(from),
            None => {
                if let Some((dispute, accused)) = self.dispute.as_mut().zip(report.contradicted_by)
                {
                    dispute.hear_accusation(from, accused);
                }
            }
        }
        if let Some(dispute) = self.dispute.filter(Dispute::is_keeper_wrong) {
            self.acquit(dispute.keeper);
        }
        self.witness(asked_ns);
        if let Some((tenure, _)) = &mut self.tenure
            && asked_ns >= tenure.since_ns
        {
            tenure.witnessed = Some(report.era);
        }
    }

    fn estimate_of(&self, bounds: Bounds, answer: &Answer) -> Estimate {
        let (Answer { asked_ns, received_ns, report }, planted) = (*answer, self.config.planted);
        let is_renewed = planted.is(TimeFault::ConfirmByPeers);
        let confirmed_for_ns =
            if is_renewed { CONFIRMATION_NS } else { report.relayed.confirmed_for_ns };
        Estimate::of_answer(bounds, (asked_ns, received_ns), planted)
            .confirmed_until(asked_ns + within_ns(confirmed_for_ns))
    }

    /// Narrows the estimate by a peer's. Any peer's is valid, but while a timekeeper answers, only
    /// that one's counts, so that a broken clock stops no other node.
    fn narrow(&mut self, from: NodeId, answered: Estimate) {
        if !self.is_within_horizon(&answered) {
            return;
        }
        let now_ns = self.now_ns();
        let since_ns = now_ns.saturating_sub(WITNESS_NS);
        let answers =
            |node: &_| *node == self.config.node || self.peers.has_answered(*node, since_ns);
        let keeper = self.live_keeper().filter(answers);
        let narrowed = self.estimate.map_or(Some(answered), |own| own.narrowed_by(&answered));
        let probation = match (&mut self.dispute, narrowed) {
            (Some(dispute), _) if dispute.keeper == from => {
                return dispute.hear_keeper(answered, narrowed.is_some());
            }
            (Some(dispute), None) => Probation::of_outvoted(dispute.keeper, now_ns),
            (Some(dispute), Some(_)) => return dispute.hear_agreement(&answered),
            _ if self.estimate.is_ok() && keeper.is_some_and(|keeper| keeper != from) => return,
            (None, Some(narrowed)) => return self.set_estimate(narrowed),
            (None, None) if keeper.is_some() && self.probation.is_none() => {
                let round_trip_us = self.config.round_trip_us;
                self.dispute = Some(Dispute::new(from, answered, now_ns, round_trip_us));
                return self.ask(Audience::All);
            }
            (None, None) => Probation::after_answer(self.probation, from, now_ns),
        };
        self.distrust(probation);
        self.set_estimate(answered);
    }

    /// Ends the doubts that a timekeeper has caused, once its clock is known to be wrong.
    fn acquit(&mut self, peer: NodeId) {
        self.probation.take_if(|probation| probation.accused == peer);
        if let Some(dispute) = self.dispute.take_if(|dispute| dispute.keeper == peer) {
            let (now_ns, max_offset_us) = (self.now_ns(), self.config.max_offset_us);
            self.estimate = self.estimate.map(|own| dispute.settle(own, now_ns, max_offset_us));
        }
    }

    fn distrust(&mut self, probation: Probation) {
        self.drop_estimate(ClockProblem::Starting);
        self.probation = Some(probation);
        self.contradictions += 1;
    }

    fn set_standing(&mut self, standing: Standing) {
        let Standing { at, is_admitted, versions, voters, lease } = standing;
        self.needs_confirmation = versions.directory >= ClusterVersion::CONFIRMED_TIME;
        if self.needs_confirmation && !self.config.planted.is(TimeFault::IgnoreVoters) {
            self.ceiling.set_voters(voters);
        }
        self.check_horizon();
        let knows_protocol = versions.directory > ClusterVersion::OLDEST;
        if is_admitted && !knows_protocol {
            self.inherit_utc();
        }
        if !mem::replace(&mut self.takes_part, is_admitted && knows_protocol) {
            self.ask(Audience::All);
        }
        let is_usable = self.takes_part && at.elapsed_ns > self.awake.elapsed_ns;
        let Some(lease) = lease.filter(|_| is_usable) else { return };
        let earlier = self.tenure.take().filter(|(_, earlier)| earlier.term == lease.term);
        if earlier.is_none() {
            self.ask(Audience::All);
        }
        let mut tenure = earlier.map_or_else(|| Tenure::new(self.config, at.elapsed_ns), |it| it.0);
        tenure.leased_ns = tenure.leased_ns.max(at.elapsed_ns);
        tenure.needs_confirmations = versions.cluster >= ClusterVersion::CONFIRMED_TIME;
        self.hear_keeper(self.config.node, lease.term);
        self.tenure = Some((tenure, lease));
    }

    /// Does the work of the timekeeper, if this node holds the lease.
    fn keep_time(&mut self) {
        let (node, now_ns, era) = (self.config.node, self.now_ns(), self.record.era);
        let is_due = |(tenure, lease): &(Tenure, ControlLease)| {
            tenure.is_current(now_ns) && lease.term >= era.term
        };
        if !self.tenure.as_ref().is_some_and(is_due) || self.is_in_doubt() {
            return;
        }
        let own = Answer { asked_ns: now_ns, received_ns: now_ns, report: self.report() };
        let Some((tenure, lease)) = &mut self.tenure else { return };
        let since_ns = tenure.since_ns.max(now_ns.saturating_sub(WITNESS_NS));
        let present = self.peers.attendance(lease, (node, &own), since_ns);
        let accusers = present.reports().filter(|it| it.contradicted_by == Some(node)).count();
        if 2 * accusers > present.reports().count() {
            return self.distrust(Probation::of_outvoted(node, now_ns));
        }
        let decision = tenure.decide(lease, &own.report, &present, now_ns);
        let (leased_ns, confirmed_until_ns) =
            (tenure.leased_ns, tenure.leased_ns + CONFIRMATION_NS);
        if tenure.witnessed == Some(era) {
            if let Ok(estimate) = &mut self.estimate {
                estimate.steer((tenure.since_ns, leased_ns), present.median_wall(leased_ns));
                *estimate = estimate.confirmed_until(confirmed_until_ns);
            }
            self.witness(leased_ns);
        }
        match decision {
            Some(Decision::Propose(era)) => self.enter(era),
            Some(Decision::Begin(Offered::Utc)) => self.record.is_on_utc = true,
            Some(Decision::Begin(Offered::Cluster(bounds))) => {
                let estimate = Estimate::new(now_ns, bounds, self.config.planted);
                self.set_estimate(estimate.confirmed_until(confirmed_until_ns));
            }
            Some(Decision::Wait(problem)) => {
                self.estimate = self.estimate.or(Err(problem));
                return;
            }
            Some(Decision::Probe { ceiling_us }) if ceiling_us > self.record.ceiling_us => {
                self.record.ceiling_us = ceiling_us;
            }
            Some(Decision::Probe { .. }) | None => return,
        }
        self.ask(Audience::All);
    }
}

#[cfg(test)]
mod tests {
    use palisade_clock::Interval;
    use palisade_wire::NodeVersions;

    use super::*;
    use crate::limits::SECOND_NS;

    #[test]
    fn floor_covers_the_readings_before_a_raised_directory_ends_the_estimate() {
        let at = |elapsed_ns| MachineTime {
            oscillator: Oscillator { elapsed_ns, suspended_us: 0 },
            wall: Interval::UNKNOWN,
        };
        let config = TimeConfig {
            node: NodeId(0),
            nonce: 0,
            wanted: TimeKind::Cluster,
            began_on_utc: false,
            max_offset_us: 500_000,
            round_trip_us: 0,
            planted: Default::default(),
        };
        let mut clock = NodeClock::new(config, TimeRecord::default(), Timestamp::ZERO, at(0));
        clock.set_estimate(Estimate::new(0, Bounds::exactly(SECOND_NS), config.planted));
        let now = at(10 * SECOND_NS);
        clock.witness(now.oscillator.elapsed_ns);
        let served_us = clock.view().read(now.oscillator).time.unwrap().latest_us;
        let [program, directory, cluster] = [ClusterVersion::CONFIRMED_TIME; 3];
        let standing = Standing {
            at: now.oscillator,
            is_admitted: true,
            versions: NodeVersions { program, directory, cluster },
            voters: Default::default(),
            lease: None,
        };
        clock.step(TimeInput::Standing(standing), now);
        clock.step(TimeInput::Tick, now);
        assert!(clock.is_floor_complete && clock.floor_us > served_us);
    }
}
