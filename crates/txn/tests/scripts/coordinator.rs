//! Range 1 coordinates.

use crate::run;

const VOTING: &str = "
    commit 7 a 2:b 3:c => log Prepare 7; to 2 Prepare 7; to 3 Prepare 7
    apply
    from 2 Vote 7 at 130";

const COMMITTED: &str = "
    from 3 Vote 7 at 110 => log Resolve 7 at 130; reply 7 at 130
    apply                => to 2 Decision 7 at 130; to 3 Decision 7 at 130";

const INHERITED: &str = "
    failover => reply 7 Unknown
    locked a
    tick 0   => to 2 Prevent 7; to 3 Prevent 7";

const HOT: &str = "
    read 5 a
    commit 7 +a 2:b classic => to 2 Prepare 7
    rollback 5
    free a";

#[test]
fn commit_is_resent_until_all_have_applied_it() {
    let script = "
        from 2 Done 7
        tick 39
        tick 1                     => to 3 Decision 7 at 130
        from 3 Vote 7 at 110 again => to 3 Decision 7 at 130
        from 3 Done 7
        tick 0                     => log Forget 7; defer
        idle";
    run(&[VOTING, COMMITTED, script]);
}

#[test]
fn new_leader_resends_a_commit_to_all() {
    let script = "
        from 2 Done 7
        failover
        tick 0 => to 2 Decision 7 at 130; to 3 Decision 7 at 130";
    run(&[VOTING, COMMITTED, script]);
}

#[test]
fn commit_waits_for_its_own_part_and_refuses_copies() {
    let script = "
        commit 7 a 2:b => log Prepare 7; to 2 Prepare 7
        from 2 Vote 7 at 90
        commit 7 a 2:b => reply 7 Unknown
        apply          => log Resolve 7 at 100; reply 7 at 100
        free a
        commit 7 a 2:b => reply 7 Unknown
        from 2 Vote 7 at 90 again";
    run(&[script]);
}

#[test]
fn abort_is_revealed_only_once_it_is_applied() {
    let script = "
        from 3 Vote 7 abort => log Resolve 7 abort; hold reads
        from 2 Vote 7 at 130 again
        apply               => to 2 Decision 7 abort; to 3 Decision 7 abort; reply 7 LogFull
        idle";
    run(&[VOTING, script]);
}

#[test]
fn false_condition_is_reported() {
    let script = "
        from 3 Vote 7 at 1 fails => log Resolve 7 abort; hold reads
        apply                    => to 2 Decision 7 abort; to 3 Decision 7 abort; reply 7 fails in 3";
    run(&[VOTING, script]);
}

#[test]
fn missing_vote_is_requested_for_three_seconds() {
    let script = "
        tick 2999 => to 3 Prepare 7
        tick 1    => log Resolve 7 abort; hold reads";
    run(&[VOTING, script]);
}

#[test]
fn older_waiter_aborts_the_transaction() {
    let script = "
        read 5 a
        tick 20 => to 3 Prepare 7; log Resolve 7 abort; hold reads";
    run(&[VOTING, script]);
}

#[test]
fn refused_decision_is_proposed_at_the_next_tick() {
    let script = "
        log full
        from 3 Vote 7 at 110
        log free
        tick 1 => log Resolve 7 at 130; reply 7 at 130";
    run(&[VOTING, script]);
}

#[test]
fn inherited_transaction_commits_despite_time_and_refusals() {
    let script = "
        from 3 Vote 7 abort
        from 3 Vote 7 at 110 expires 5 => to 3 Decision 7 abort
        from 3 Prevented 7 expires 5
        from 2 Vote 7 at 130 blocks
        tick 9000                      => to 3 Prevent 7
        from 3 Vote 7 at 110           => log Resolve 7 at 130";
    run(&[VOTING, INHERITED, script]);
}

#[test]
fn inherited_transaction_aborts_if_a_part_is_prevented() {
    let script = "
        from 3 Prevented 7 => log Resolve 7 abort; hold reads";
    run(&[VOTING, INHERITED, script]);
}

#[test]
fn new_leader_waits_for_the_entries_of_earlier_terms() {
    let script = "
        commit 7 a 2:b classic => to 2 Prepare 7
        from 2 Vote 7 at 130   => log Decide 7 at 130
        failover
        commit 8 c 2:d         => reply 8 NotServing
        from 2 Vote 7 at 130 again
        apply                  => to 2 Decision 7 at 130";
    run(&[script]);
}

#[test]
fn vote_may_precede_its_commit() {
    let script = "
        from 2 Vote 7 at 130
        commit 7 a 2:b sent => log Prepare 7
        apply               => log Resolve 7 at 130; reply 7 at 130";
    run(&[script]);
}

#[test]
fn vote_without_a_commit_leads_to_a_logged_abort() {
    let script = "
        from 2 Vote 7 at 130
        tick 99
        from 2 Vote 7 at 130 again
        tick 1
        from 2 Vote 7 at 130 again => log Decide 7 abort
        commit 7 a 2:b sent        => reply 7 Unknown
        apply                      => to 2 Decision 7 abort
        idle";
    run(&[script]);
}

#[test]
fn commit_that_was_aborted_while_it_waited_does_not_begin() {
    let script = "
        read 5 a
        read 7 c
        commit 7 a 2:b sent
        from 2 Vote 7 at 130 again => log Decide 7 abort
        rollback 5                 => reply 7 Unknown
        free a";
    run(&[script]);
}

#[test]
fn commit_without_its_locks_aborts_the_sent_parts() {
    let script = "
        read 7 a
        read 5 a
        commit 7 a 2:b sent => log Decide 7 abort; lost locks
        apply               => to 2 Decision 7 abort";
    run(&[script]);
}

#[test]
fn classic_commit_replies_after_its_entry() {
    let script = "
        commit 7 a 2:b classic => to 2 Prepare 7
        locked a
        from 2 Vote 7 at 130   => log Decide 7 at 130
        free a
        from 2 Vote 7 at 130 again
        apply                  => to 2 Decision 7 at 130; reply 7 at 130";
    run(&[script]);
}

#[test]
fn classic_commit_aborts_after_the_loss_of_its_locks() {
    let script = "
        commit 7 a 2:b classic => to 2 Prepare 7
        read 5 a
        from 2 Vote 7 at 130   => log Decide 7 abort";
    run(&[script]);
}

#[test]
fn transaction_without_writes_needs_no_entry() {
    let script = "
        lease 120
        commit 7 - 2:-                 => to 2 Prepare 7 read-only
        from 2 Vote 7 at 105 until 120 term 0
        from 2 Vote 7 at 105 until 120 => raise 105; to 2 Release 7 at 105; reply 7 at 105
        from 2 Vote 7 at 105 until 120 => to 2 Release 7 at 106
        from 2 Vote 7 at 105 until 120 term 2
        idle";
    run(&[script]);
}

#[test]
fn short_read_only_vote_is_replaced_by_an_entry() {
    let script = "
        commit 7 a 2:-               => to 2 Prepare 7 read-only
        from 2 Vote 7 at 90 until 99 => to 2 Prepare 7
        from 2 Vote 7 at 90 until 120
        from 2 Vote 7 at 110         => log Decide 7 at 110; to 2 Release 7 at 110
        apply                        => to 2 Decision 7 at 110; reply 7 at 110";
    run(&[script]);
}

#[test]
fn updates_of_a_hot_row_share_a_round() {
    let script = "
        commit 8 +a 2:c         => to 2 Prepare 8
        from 2 Vote 7 at 130    => log Decide 7 at 130
        from 2 Vote 8 at 110    => log Decide 8 at 131
        commit 9 +a 2:d classic => log Prepare 9; to 2 Prepare 9";
    run(&[HOT, script]);
}

#[test]
fn hot_row_is_prepared_if_another_part_fails() {
    let script = "
        from 2 Vote 7 at 130 fails => log Prepare 7
        apply                      => log Resolve 7 abort; hold reads";
    run(&[HOT, script]);
}

#[test]
fn skipped_decision_does_not_block_the_abort() {
    let script = "
        from 2 Vote 7 at 130       => log Decide 7 at 130
        skip                       => reply 7 Unknown
        from 2 Vote 7 at 130 again => log Decide 7 abort";
    run(&[HOT, script]);
}

#[test]
fn retry_begins_after_a_refused_part_and_its_abort() {
    let script = "
        commit 7 a 2:b      => log Prepare 7; to 2 Prepare 7
        from 2 Vote 7 abort => log Resolve 7 abort; hold reads
        skip
        skip                => reply 7 Unknown
        commit 7 a 2:b      => log Prepare 7; to 2 Prepare 7
        tick 0
        locked a";
    run(&[script]);
}

#[test]
fn vote_for_the_transaction_may_still_abort_it() {
    for cause in ["blocks", "deadline 130", "expires 5"] {
        run(&[VOTING, &format!("from 3 Vote 7 at 110 {cause} => log Resolve 7 abort; hold reads")]);
    }
}
