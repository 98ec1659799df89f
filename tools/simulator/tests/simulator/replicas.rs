//! The number of replicas changes while the cluster serves.

use palisade_map::{Change, Goal, ReplicaSetting};
use palisade_simulator::{Parameters, Trace, World, simulate};
use palisade_wire::{
    ClusterVersion, Mode, NodeId, Operation, Outcome, RangeId, ReadKind, Rejection, Span,
};

use crate::support::{
    RANGE, SECOND_US, ask, holds, move_range,
    plans::{self, Kind, MIDDLE, ROWS, key},
    value,
};

const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

fn parameters(nodes: u16, mode: Mode, replicas: u8) -> Parameters {
    let replicas = Some(replicas.try_into().unwrap());
    Parameters { replicas, callers: 0, ..Parameters::quiet(7, nodes, 1, 1, Some(mode)) }
}

/// Returns a cluster in which the script's key has the value 1.
fn start(parameters: Parameters) -> World {
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(SECOND_US);
    ask(&mut world, Some(1));
    world
}

fn request(world: &mut World, change: &Change) -> Option<Outcome> {
    let control = world.await_leader(RangeId::CONTROL);
    world.ask(control, Operation::Control(change.to_bytes()), SECOND_US)
}

fn of_cluster(replicas: u8) -> ReplicaSetting {
    ReplicaSetting::Cluster(replicas.try_into().unwrap())
}

/// Records a setting, with the steps of a client.
fn set(world: &mut World, setting: ReplicaSetting) {
    let goal = Goal::Replicas(setting);
    for _ in 0..1_000 {
        let Some(step) = goal.next_step(world.latest_ranges()).unwrap() else { return };
        match step.change {
            Some(change) => drop(request(world, &change)),
            None => world.run_for(10_000),
        }
    }
    panic!("{goal:?} is not reached: {:?}", world.verdict());
}

/// Waits until the ranges follow the settings, and returns their numbers of replicas.
fn settle(world: &mut World) -> Vec<usize> {
    let is_settled = world.wait_for(30 * SECOND_US, |world| world.wrong_replicas().is_none());
    assert!(is_settled, "{:?}, {:?}", world.wrong_replicas(), world.verdict());
    world.latest_ranges().ranges().iter().map(|known| known.members.len()).collect()
}

fn drain(world: &mut World, node: NodeId) {
    request(world, &Change::Drain { node, is_drained: true });
    let is_empty = |it: &World| !it.latest_ranges().ranges().iter().any(|known| known.is_on(node));
    assert!(world.wait_for(30 * SECOND_US, is_empty), "{:?}", world.latest_ranges());
}

#[test]
fn five_replicas_survive_the_loss_of_two_nodes_and_seven_of_three() {
    for (mode, replicas) in MODES.into_iter().flat_map(|mode| [(mode, 5), (mode, 7)]) {
        let mut world = start(parameters(replicas.into(), mode, replicas));
        (0..replicas / 2).for_each(|node| world.crash(node.into()));
        assert_eq!(value(&mut world), Some(1));
        ask(&mut world, Some(2));
        // Range 0 still decides, and the ranges keep their live replicas.
        set(&mut world, of_cluster(3));
        assert_eq!(settle(&mut world), [5, 3, 3]);
        let kept = &world.latest_ranges().get(RANGE).unwrap().members;
        assert!(kept.iter().all(|at| world.shard(*at).is_some()), "{kept:?}");
        assert_eq!(value(&mut world), Some(2));
        holds(world);
    }
}

#[test]
fn five_nodes_survive_three_successive_losses_and_regain_their_replicas() {
    for (mode, replicas) in MODES.into_iter().flat_map(|mode| [(mode, 3), (mode, 5)]) {
        let mut world =
            start(Parameters { rebuild_after_us: SECOND_US, ..parameters(5, mode, replicas) });
        let mut lost = Vec::new();
        for written in 2..5 {
            let node = world.await_leader(RangeId::CONTROL).node;
            world.crash(node.0.into());
            lost.push(node);
            world.run_for(8 * SECOND_US);
            ask(&mut world, Some(written));
        }
        assert_eq!(request(&mut world, &Change::SetAutomatic(false)), Some(Outcome::ControlDone));
        lost.iter().for_each(|node| world.start(node.0.into()));
        assert_eq!(settle(&mut world), [5, replicas, replicas].map(usize::from));
        assert_eq!(value(&mut world), Some(4));
        holds(world);
    }
}

#[test]
fn node_of_six_is_drained_while_the_free_one_is_down() {
    let mut world = start(parameters(6, Mode::Raft, 3));
    world.crash(5);
    world.run_for(2 * SECOND_US);
    drain(&mut world, NodeId(0));
    world.start(5);
    assert_eq!(settle(&mut world), [5, 3, 3]);
    holds(world);
}

/// Returns a value that changes with each step of a resize, in the map or in a Raft log.
fn stage(world: &World) -> impl PartialEq + use<> {
    let view = world.sequencer(RANGE).and_then(|at| world.view(at, RANGE));
    (world.latest_ranges().get(RANGE).unwrap().version, view.map(|it| it.electorates()))
}

/// Changes from 3 replicas to 5, 1, 3, 7 and 3, and kills nodes after so many steps of each change.
fn resize_with_kills(parameters: Parameters, steps: usize, victims: fn(&mut World) -> Vec<u16>) {
    let mut world = start(parameters);
    for replicas in [5, 1, 3, 7, 3] {
        ask(&mut world, Some(replicas));
        set(&mut world, of_cluster(replicas));
        for _ in 0..steps {
            let (before, until_us) = (stage(&world), world.now_us() + 5 * SECOND_US);
            for _ in (world.now_us()..until_us).step_by(200) {
                if stage(&world) != before || world.wrong_replicas().is_none() {
                    break;
                }
                world.run_for(200);
            }
        }
        let victims = victims(&mut world);
        victims.iter().for_each(|node| world.crash((*node).into()));
        world.run_for(SECOND_US / 2);
        victims.iter().for_each(|node| world.start((*node).into()));
        assert_eq!(value(&mut world), Some(replicas));
        world.run_for(SECOND_US);
        assert_eq!(settle(&mut world), [replicas.max(5), replicas, replicas].map(usize::from));
        assert_eq!(value(&mut world), Some(replicas));
    }
    holds(world);
}

const VICTIMS: [fn(&mut World) -> Vec<u16>; 4] = [
    |world| vec![world.await_sequencer(RANGE).node.0],
    |world| vec![world.await_leader(RangeId::CONTROL).node.0],
    |world| vec![world.latest_ranges().get(RANGE).unwrap().placement.nodes().last().unwrap().0],
    |_| (0..7).collect(),
];

#[test]
fn resizes_under_transactions_survive_a_kill() {
    for mode in MODES {
        let busy = Parameters { callers: 2, transaction_percent: 50, ..parameters(7, mode, 3) };
        resize_with_kills(busy, 2, VICTIMS[0]);
    }
}

#[test]
#[ignore = "nightly"]
fn resizes_survive_kills_at_each_step() {
    for (mode, most_steps) in [(Mode::Raft, 4), (Mode::Chain, 9)] {
        for (steps, victims) in (0..=most_steps).flat_map(|steps| VICTIMS.map(|it| (steps, it))) {
            resize_with_kills(parameters(7, mode, 3), steps, victims);
        }
    }
}

#[test]
fn span_keeps_its_replicas_through_splits_and_a_recovery() {
    for mode in MODES {
        let mut world = plans::filled(Parameters { nodes: 7, ..plans::parameters(mode) });
        let span = Span { begin: key(1), end: Some(key(ROWS - 1)) };
        set(&mut world, ReplicaSetting::of_span(&span, Some(5.try_into().unwrap())));
        assert_eq!(settle(&mut world), [5, 3, 5, 3, 3]);
        set(&mut world, of_cluster(3));
        plans::carry_out(&mut world, Kind::Split);
        world.run_for(SECOND_US);
        let mut world = world.recover(&[0, 1]).unwrap();
        assert_eq!(settle(&mut world), [5, 3, 5, 5, 3, 3]);
        set(&mut world, ReplicaSetting::of_span(&Span { begin: key(MIDDLE), end: None }, None));
        assert_eq!(settle(&mut world), [5, 3, 5, 3, 3, 3]);
        assert_eq!(plans::rows(&mut world, ReadKind::Latest).len(), usize::from(ROWS));
        holds(world);
    }
}

#[test]
fn node_of_five_is_drained_and_removed() {
    for (mode, is_down) in MODES.into_iter().flat_map(|mode| [(mode, false), (mode, true)]) {
        let (mut world, node) = (start(parameters(5, mode, 5)), NodeId(2));
        if is_down {
            world.crash(2);
        }
        drain(&mut world, node);
        assert_eq!(settle(&mut world), [3, 4, 4]);
        assert_eq!(request(&mut world, &Change::RemoveNode { node }), Some(Outcome::ControlDone));
        assert_eq!(value(&mut world), Some(1));
        holds(world);
    }
}

#[test]
fn node_that_is_full_when_its_last_peer_is_removed_takes_writes_once_it_has_room() {
    const RESERVE_BYTES: u64 = 1 << 20;
    let parameters = parameters(2, Mode::Raft, 1);
    let mut world = start(Parameters { log_reserve_bytes: RESERVE_BYTES, ..parameters });
    let node = NodeId(1);
    request(&mut world, &Change::Drain { node, is_drained: true });
    move_range(&mut world, RangeId::CONTROL, &[0], &[]);
    drain(&mut world, node);
    // A full log refuses the removal, so the disk fills while its entry waits for a sync.
    let to = world.await_leader(RangeId::CONTROL);
    world.hold_syncs(0, true);
    let removal = world.send(to, Operation::Control(Change::RemoveNode { node }.to_bytes()));
    world.run_for(SECOND_US / 100);
    world.fill_disk(0, RESERVE_BYTES);
    world.run_for(SECOND_US / 2);
    world.hold_syncs(0, false);
    assert_eq!(world.answer(removal, SECOND_US), Some(Outcome::ControlDone));
    world.run_for(10 * SECOND_US);
    let put = world.put_operation(RANGE, 2);
    assert_eq!(world.ask(to, put, SECOND_US), Some(Outcome::Rejected(Rejection::LogFull)));
    world.free_disk(0);
    ask(&mut world, Some(3));
    assert_eq!(value(&mut world), Some(3));
}

#[test]
fn single_replica_is_moved_and_drained() {
    for mode in MODES {
        let mut world = start(parameters(4, mode, 1));
        move_range(&mut world, RANGE, &[2], &[]);
        drain(&mut world, NodeId(2));
        assert_eq!((settle(&mut world), value(&mut world)), (vec![3, 1, 1], Some(1)));
        holds(world);
    }
}

#[test]
fn raft_group_does_not_shrink_to_a_voter_that_lags() {
    let mut world = start(parameters(3, Mode::Raft, 3));
    let leader = world.await_leader(RANGE);
    let lagging = (leader.node.0 + 1) % 3;
    world.hold_syncs(lagging.into(), true);
    for _ in 0..1_100 {
        let put = world.put_operation(RANGE, 1);
        world.send(leader, put);
        world.run_for(200);
    }
    world.run_for(SECOND_US / 10);
    crate::support::place(&mut world, RANGE, &[lagging], &[]);
    world.run_for(SECOND_US / 5);
    assert_eq!(world.view(leader, RANGE).unwrap().electorates().len(), 1);
    ask(&mut world, Some(2));
    holds(world);
}

#[test]
fn setting_is_refused_at_version_19() {
    let (first_version, new) = (ClusterVersion::OLDEST, parameters(5, Mode::Raft, 3));
    let mut world = start(Parameters { first_version, replicas: None, ..new });
    let answer = request(&mut world, &Change::SetReplicas(of_cluster(5)));
    assert_eq!(answer, Some(Outcome::Rejected(Rejection::InvalidChange)));
    assert_eq!(settle(&mut world), [3, 3, 3]);
}

#[test]
fn planted_faults_of_resizes_are_detected() {
    use palisade_control::ResizeFault::*;

    let faults =
        [(GrowOnlyWithRebuilds, 5), (FixedControlRange, 3), (KeepSurplus, 1), (KeepWorst, 1)];
    for (fault, replicas) in faults {
        let planted = palisade_replication::Planted::new(palisade_shard::TestFault::Resize(fault));
        for (planted, is_sound) in [(planted, false), (Default::default(), true)] {
            let unset = Parameters { planted, replicas: None, ..parameters(5, Mode::Raft, 3) };
            let mut world = start(unset);
            world.crash(2);
            set(&mut world, of_cluster(replicas));
            let is_settled = world.wait_for(6 * SECOND_US, |it| it.wrong_replicas().is_none());
            assert_eq!(is_settled, is_sound, "{fault:?}: {:?}", world.wrong_replicas());
        }
    }
}

#[test]
#[ignore = "nightly"]
fn random_settings_are_reached_amid_splits_and_faults() {
    for parameters in (0..).map(Parameters::draw_splits).filter(|it| it.resizes).take(40) {
        if let Err(failure) = simulate(&parameters, Trace::Off) {
            panic!("{failure}");
        }
    }
}
