//! Raft in scripts.
//!
//! Its own commands:
//! - `new VOTERS [LEARNERS]`: creates a group;
//! - `stand NODE`: advances time by at least 3 s, and ticks one node alone until it requests
//!   pre-votes;
//! - `members NODE VOTERS [LEARNERS]`: proposes a change of the members;
//! - `transfer NODE TO`: transfers leadership.

use bytes::Bytes;
use palisade_replication::{
    Append, Context, Effects, Members, Planted, Protocol, RecoveredGroup, Revocation,
    raft::{Body, Message, Raft, Setup, Timing},
};
use palisade_wire::{Generation, PeerAddress, RangeId, Role};

use crate::{
    harness::{Cluster, Mode, node},
    network::{Content, Packet},
    node::Replica,
    notation::{self, Aliases, address, parse_nodes},
    output::Kind,
};

const CANDIDATE: &str = "candidate";
const PRE_CANDIDATE: &str = "pre-candidate";
const LEADER: &str = "leader";

pub(crate) struct Status {
    role: &'static str,
    term: u64,
    leader: Option<PeerAddress>,
    members: Members,
    is_leased: bool,
}

/// Returns the role. [`Role::Candidate`] includes pre-candidates, which their effects reveal: a
/// candidate writes its vote for itself, and a pre-candidate requests pre-votes.
fn role(raft: &Raft, before: Option<&Status>, effects: &Effects<Message>) -> &'static str {
    let role = raft.role();
    if role != Role::Candidate {
        return notation::role(role);
    }
    let is_pre_vote = |body: &Body| matches!(body, Body::RequestPreVote { .. });
    if effects.appends.iter().any(|write| matches!(write, Append::State { .. })) {
        CANDIDATE
    } else if effects.sends.iter().any(|send| is_pre_vote(&send.message.body)) {
        PRE_CANDIDATE
    } else {
        before.map_or(CANDIDATE, |before| before.role)
    }
}

impl Replica for Raft {
    type Group = Members;
    type Status = Status;
    const HEARTBEATS: bool = true;

    fn start(
        group: Members,
        me: PeerAddress,
        recovered: RecoveredGroup,
        _session: u64,
        now_us: u64,
    ) -> Self {
        // The scripts' groups have one seed: the order of the voters determines who stands first.
        let random_seed = if group.voters.len() <= 5 { 1 } else { me.node.0.into() };
        let (range, planted) = (RangeId(1), Planted::default());
        let (members, departure) = (group, None);
        let generation = Generation::default();
        let setup =
            Setup { generation, range, me, members, recovered, departure, random_seed, planted };
        Self::new(setup, Timing::default(), now_us).expect("it can read its own writes")
    }

    fn status(
        &self,
        before: Option<&Status>,
        effects: &Effects<Message>,
        cx: Context<'_>,
    ) -> Status {
        Status {
            role: role(self, before, effects),
            term: self.term(),
            leader: self.leader(),
            members: self.members().clone(),
            is_leased: self.is_leased(cx),
        }
    }

    fn changes(before: &Status, now: &Status) -> Vec<String> {
        let leads = now.role == LEADER;
        let mut of_role = Vec::new();
        if now.role != before.role {
            let term = if leads { format!(" of term {}", now.term) } else { String::new() };
            of_role.push(format!("{} -> {}{term}", before.role, now.role));
        }
        if now.term != before.term {
            of_role.push(format!("term {} -> {}", before.term, now.term));
        }
        if now.leader != before.leader && !leads {
            of_role.push(format!("led by {}", notation::node_or_none(now.leader)));
        }
        let mut lines = Vec::new();
        if !of_role.is_empty() {
            lines.push(of_role.join(", "));
        }
        if now.members != before.members {
            let [from, to] = [before, now].map(|status| notation::members(&status.members));
            lines.push(format!("members {from} -> {to}"));
        }
        if now.is_leased != before.is_leased {
            let change = if now.is_leased { "lease begins" } else { "lease ends" };
            lines.push(change.to_owned());
        }
        lines
    }

    fn summary(&self, status: &Status) -> String {
        let entries = (self.first_index()..=self.last_index()).filter_map(|at| self.entry(at));
        let log = notation::log(entries, self.durable_index());
        let leader = match status.role {
            LEADER if status.is_leased => " leased".to_owned(),
            LEADER => String::new(),
            _ => format!(" leader={}", notation::node_or_none(status.leader)),
        };
        let (role, term, commit_index) = (status.role, status.term, self.commit_index());
        format!("{role} term={term}{leader} commit={commit_index} log={log}")
    }

    fn describe_message(message: &Message, _: &mut Aliases) -> String {
        notation::raft_message(message)
    }

    fn describe_state(term: u64, payload: &Bytes) -> String {
        notation::raft_state(term, payload)
    }

    fn handle_revocation(
        &mut self,
        from: PeerAddress,
        revocation: Revocation,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) {
        self.revoked(from, revocation, cx, effects);
    }
}

impl Mode for Raft {
    fn command(cluster: &mut Cluster<Self>, words: &[&str]) -> bool {
        match words {
            ["new", voters] => create(cluster, voters, Vec::new()),
            ["new", voters, learners] => create(cluster, voters, parse_nodes(learners)),
            ["stand", at] => stand(cluster, node(at)),
            ["members", at, voters] => change_members(cluster, node(at), voters, Vec::new()),
            ["members", at, voters, learners] => {
                change_members(cluster, node(at), voters, addresses(learners));
            }
            ["transfer", at, to] => {
                let target = address(node(to));
                let request = format!("transfer to {to}");
                cluster.request(node(at), &request, |raft, cx, effects| {
                    raft.transfer(target, cx, effects)
                });
            }
            _ => return false,
        }
        true
    }
}

fn addresses(list: &str) -> Vec<PeerAddress> {
    parse_nodes(list).into_iter().map(address).collect()
}

fn create(cluster: &mut Cluster<Raft>, voters: &str, learners: Vec<u16>) {
    let mut members = Members::of(addresses(voters));
    members.learners = learners.iter().copied().map(address).collect();
    let mut nodes = parse_nodes(voters);
    nodes.extend(learners);
    cluster.create(members, &nodes);
}

fn change_members(cluster: &mut Cluster<Raft>, at: u16, voters: &str, learners: Vec<PeerAddress>) {
    let members = Members { learners, ..Members::of(addresses(voters)) };
    cluster.request(at, "change of the members", |raft, cx, effects| {
        raft.change_members(members, cx, effects)
    });
}

/// Advances time by 3 s, and then ticks one node alone until it requests pre-votes. Its heartbeats
/// are not printed.
fn stand(cluster: &mut Cluster<Raft>, at: u16) {
    cluster.limit_output(Kind::Effect);
    cluster.pass(3_000_000);
    let requested = requested_pre_votes(cluster, at);
    for _ in 0..100 {
        cluster.tick(at);
        cluster.pass(10_000);
        if requested_pre_votes(cluster, at) > requested {
            return;
        }
    }
    panic!("node {at} does not stand for election");
}

fn requested_pre_votes(cluster: &Cluster<Raft>, at: u16) -> usize {
    let is_request = |packet: &&Packet<Message>| {
        packet.from == at
            && matches!(&packet.content, Content::Message(message)
                if matches!(message.body, Body::RequestPreVote { .. }))
    };
    cluster.in_flight().iter().filter(is_request).count()
}

/// Returns true if four of seven voters elect a leader within `limit_ms` after some split votes.
/// Messages take `delay_ms`, and the disks sync every `sync_ms`, which is a multiple of it.
fn bare_majority_elects(delay_ms: usize, sync_ms: usize, limit_ms: usize) -> bool {
    let mut cluster = Cluster::<Raft>::new();
    let mut elects = |commands: &[&str]| {
        commands.iter().flat_map(|it| cluster.run(it)).any(|line| line.contains("-> leader"))
    };
    assert!(!elects(&["new 1,2,3,4,5,6,7", "crash 5,6,7"]));
    let exchange = ["deliver", "sync 1,2,3,4"];
    for pair in [["stand 1", "stand 2"], ["stand 3", "stand 4"]].repeat(3) {
        assert!(!elects(&pair) && !elects(&exchange.repeat(4)), "the vote is split");
    }
    let pass = format!("pass {delay_ms}");
    let mut round = [&pass, "deliver", "tick 1,2,3,4"].repeat(sync_ms / delay_ms);
    round.push("sync 1,2,3,4");
    elects(&round.repeat(limit_ms / sync_ms))
}

/// Two candidates split a bare majority, so those who voted must not stand together next.
#[test]
fn bare_majority_ends_split_votes() {
    let fast_disks = (1..100).map(|delay_ms| (delay_ms, delay_ms, 10_000));
    let slow_disks = (100..3_000).step_by(100).map(|sync_ms| (10, sync_ms, 20_000));
    for (delay_ms, sync_ms, limit_ms) in fast_disks.chain(slow_disks) {
        let has_leader = bare_majority_elects(delay_ms, sync_ms, limit_ms);
        assert!(has_leader, "delay {delay_ms} ms, sync {sync_ms} ms");
    }
}

/// Returns three voters, of which node 1 leads, after some commands.
fn three_voters_after(commands: &[&str]) -> Cluster<Raft> {
    let mut cluster = Cluster::new();
    for command in ["new 1,2,3", "settle 1000"].iter().chain(commands) {
        cluster.run(command);
    }
    cluster
}

#[test]
fn group_does_not_shrink_to_a_voter_that_is_about_to_stop() {
    for (drain, is_refused) in [("drain 2", true), ("drain 3", false)] {
        let effects = three_voters_after(&[drain, "settle 100"]).run("members 1 1,2");
        assert_eq!(effects[0].contains("refuses"), is_refused, "{effects:?}");
    }
}

#[test]
fn next_generation_begins_without_a_slow_leader_only_if_the_others_are_linked() {
    let founders_after = |cluster: &mut Cluster<Raft>, commands: &[&str]| {
        for command in commands {
            cluster.run(command);
        }
        let mut origin = None;
        cluster.request(1, "origin", |raft, cx, _| {
            origin = raft.next_origin(cx);
            Ok(())
        });
        origin.map(|it| it.founders)
    };
    let one_way = ["pass 10", "tick 1,2,3", "drop 2->3", "deliver"].repeat(100);
    for (history, founders) in [(Vec::new(), Some("2,3")), (one_way, None)] {
        let mut cluster = three_voters_after(&history);
        cluster.request(1, "seal", |raft, cx, effects| raft.seal(Bytes::new(), cx, effects));
        let others_sync = ["deliver 1->*", "sync 2,3", "deliver *->1", "pass 60"];
        assert_eq!(founders_after(&mut cluster, &others_sync), founders.map(addresses));
        assert_eq!(founders_after(&mut cluster, &["sync 1"]), Some(addresses("1,2,3")));
    }
}
