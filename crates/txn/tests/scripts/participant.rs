//! Range 1 participates, and range 2 coordinates.

use crate::run;

const PREPARED: &str = "
    read 7 r
    from 2 Prepare 7 a => log Prepare 7
    from 2 Prepare 7 a
    from 2 Prevent 7
    apply              => to 2 Vote 7 at 100";

const READ_ONLY: &str = "
    lease 120
    read 7 r
    from 2 Prepare 7 - read-only => to 2 Vote 7 at 100 until 120";

#[test]
fn locks_end_when_the_decision_is_proposed() {
    let script = "
        from 2 Prepare 8 a
        from 2 Decision 7 at 130 => log Resolve 7 at 130; defer; log Prepare 8
        from 2 Decision 7 at 130
        tick 20
        apply                    => to 2 Done 7
        apply                    => to 2 Vote 8 at 131
        from 2 Decision 7 at 130 => to 2 Done 7
        from 2 Prepare 7 a";
    run(&[PREPARED, script]);
}

#[test]
fn prepared_part_repeats_its_vote() {
    let script = "
        from 2 Prepare 7 a => to 2 Vote 7 at 100
        from 2 Prevent 7   => to 2 Vote 7 at 100
        tick 20            => to 2 Vote 7 at 100
        read 5 a
        tick 40            => to 2 Vote 7 at 100 blocks";
    run(&[PREPARED, script]);
}

#[test]
fn only_its_own_decision_ends_a_part() {
    let script = "
        rollback 7
        from 3 Decision 7 abort
        from 2 Decision 7 abort expires 5
        from 3 Prepare 7 a => to 3 Vote 7 abort
        commit 7 a 2:b     => reply 7 WrongRange
        locked a";
    run(&[PREPARED, script]);
}

#[test]
fn new_leader_keeps_the_locks_of_applied_and_unapplied_parts() {
    let script = "
        from 2 Prepare 8 b => log Prepare 8
        failover
        locked r
        locked a
        locked b
        from 2 Decision 8 at 130
        tick 20            => to 2 Vote 7 at 100
        apply              => to 2 Vote 8 at 101";
    run(&[PREPARED, script]);
}

#[test]
fn new_leader_does_not_resolve_a_part_twice() {
    let script = "
        from 2 Decision 7 at 130 => log Resolve 7 at 130; defer
        failover
        from 2 Decision 7 at 130
        apply                    => to 2 Done 7
        idle";
    run(&[PREPARED, script]);
}

#[test]
fn refused_part_releases_its_locks_at_the_next_tick() {
    let script = "
        from 2 Prepare 7 a => log Prepare 7
        skip               => to 2 Vote 7 abort
        tick 0
        idle";
    run(&[script]);
}

#[test]
fn refusal_of_an_earlier_try_leaves_the_locks_of_a_later_one() {
    let script = "
        from 2 Prepare 7 a => log Prepare 7
        skip               => to 2 Vote 7 abort
        tick 0
        from 2 Prepare 7 a => log Prepare 7
        failover behind
        skip               => to 2 Vote 7 abort
        apply              => to 2 Vote 7 at 101
        tick 0
        locked a";
    run(&[script]);
}

#[test]
fn refusal_leaves_the_locks_of_a_try_under_another_id() {
    let script = "
        from 2 Prepare 7 a         => log Prepare 7
        skip                       => to 2 Vote 7 abort
        tick 0
        from 2 Prepare 8 b owner 7 => log Prepare 8
        failover behind
        skip                       => to 2 Vote 7 abort
        tick 0
        locked b
        free a";
    run(&[script]);
}

#[test]
fn part_without_room_or_without_its_locks_votes_against() {
    let script = "
        read 7 r
        failover
        from 2 Prepare 7 a => to 2 Vote 7 abort
        log full
        from 2 Prepare 8 a => to 2 Vote 8 abort
        idle";
    run(&[script]);
}

#[test]
fn abort_cancels_a_part_that_waits() {
    let script = "
        read 5 a
        from 2 Prepare 7 a
        from 2 Decision 7 abort
        rollback 5
        idle";
    run(&[script]);
}

#[test]
fn prevented_part_is_never_prepared() {
    let script = "
        from 2 Prevent 7   => log Prevent 7
        from 2 Prevent 7
        apply              => to 2 Prevented 7
        from 2 Prevent 7   => to 2 Prevented 7
        from 2 Prepare 7 a => to 2 Vote 7 abort";
    run(&[script]);
}

#[test]
fn unknown_commit_is_acknowledged_only_by_a_confirmed_leader() {
    let script = "
        from 2 Decision 7 at 130 => confirm Done 7";
    run(&[script]);
}

#[test]
fn read_only_vote_is_renewed_until_its_release() {
    let script = "
        lease 140
        tick 20                 => to 2 Vote 7 at 100 until 140
        from 2 Release 7 at 105 term 0
        locked r
        from 2 Release 7 at 105 => raise 105
        idle";
    run(&[READ_ONLY, script]);
}

#[test]
fn read_only_vote_yields_to_an_older_transaction() {
    let script = "
        from 2 Prepare 5 r
        tick 20 => raise 120; log Prepare 5";
    run(&[READ_ONLY, script]);
}

#[test]
fn read_only_vote_ends_without_an_answer() {
    let script = "
        tick 3000 => raise 120
        idle";
    run(&[READ_ONLY, script]);
}

#[test]
fn later_ballot_gets_a_vote_above_the_earlier_one() {
    let script = "
        from 2 Prepare 7 - read-only term 0
        from 2 Prepare 7 - read-only term 2 => raise 120; log Prepare 7
        apply                               => to 2 Vote 7 at 121";
    run(&[READ_ONLY, script]);
}

#[test]
fn prevent_ends_a_read_only_vote() {
    let script = "
        from 2 Prevent 7 => raise 120; log Prevent 7
        idle";
    run(&[READ_ONLY, script]);
}

#[test]
fn new_leader_continues_to_install_a_large_part() {
    let window: String = (1..=8).map(|step| format!("; log Install 7 step {step}")).collect();
    let script = format!(
        "
        from 2 Prepare 7 *9      => log Prepare 7
        apply                    => to 2 Vote 7 at 100
        from 2 Decision 7 at 130 => log Install 7 step 0
        apply                    => to 2 Done 7{window}
        failover
        tick 20
        locked row2
        apply                    => log Install 7 step 9; log Resolve 7 at 130
        free row2"
    );
    run(&[&script]);
}
