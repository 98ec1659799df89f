use std::ops::Range;

use palisade_history::{Action, Completion, History, Operation, Step, Transaction};

use super::*;

/// Returns 10 s of two ranges, of which one stalls. A fault touches range 1 from 2 s to 6 s.
fn record(stalled: u16, stall_s: Range<f64>) -> Record {
    let sample = |number: u16| {
        let (start_s, range) = (f64::from(number) / 200.0, number % 2 + 1);
        let waits = range == stalled && stall_s.contains(&start_s);
        let end_s = if waits { stall_s.end } else { start_s } + 0.001;
        Sample { start_s, end_s, range: Some(range), is_put: true, outcome: Completion::Ok }
    };
    let (until_s, touched_ranges) = (Some(6.0), [1].into());
    Record {
        samples: (0..2_000).map(sample).collect(),
        load_end_s: 10.0,
        injections: vec![Injection { at_s: 2.0, until_s, touched_ranges, ..Injection::default() }],
        events: Vec::new(),
        checks: Vec::new(),
        repaired_at_s: Ok(7.0),
        unread: None,
    }
}

fn judge(record: &Record) -> Verdict {
    Verdict::of(&Definition::default(), record)
}

#[test]
fn stall_decides_recovery_spread_and_need_for_a_person() {
    for (range, stall_s, recovery_ms, failure) in [
        (1, 2.0..2.2, Some(0.0), None),
        (1, 2.0..3.0, Some(1_000.0), None),
        (1, 6.0..7.5, Some(1_500.0), None),
        (1, 2.0..5.5, Some(3_500.0), Some("the recovery took 3.50 s")),
        (1, 2.0..6.5, Some(500.0), Some("a person was needed")),
        (1, 2.0..12.0, None, Some("the steady state was not back")),
        (1, 0.5..1.0, Some(500.0), Some("the steady state did not hold before")),
        (2, 2.005..3.005, Some(1_000.0), Some("the disruption spread to r2")),
    ] {
        let verdict = judge(&record(range, stall_s));
        assert_eq!(verdict.time_to_recover_s.map(|it| (it * 1e3).round()), recovery_ms);
        assert_eq!(verdict.holds, failure.is_none(), "{verdict:?}");
        assert!(failure.is_none_or(|it| verdict.failures[0].starts_with(it)), "{verdict:?}");
    }
}

#[test]
fn disruption_at_the_end_needs_a_person_only_if_it_lasts() {
    for (stall_s, last_outcome, is_needed) in [
        (9.6..10.2, Completion::Ok, false),
        (8.5..10.2, Completion::Ok, false),
        (9.6..10.2, Completion::Fail, true),
        (6.5..10.2, Completion::Ok, true),
    ] {
        let mut record = record(1, stall_s);
        record.samples.iter_mut().rfind(|it| it.range == Some(1)).unwrap().outcome = last_outcome;
        let verdict = judge(&record);
        assert_eq!(verdict.failures[0], "the steady state was not back at the end");
        assert_eq!(verdict.person_needed.is_some(), is_needed, "{verdict:?}");
    }
}

#[test]
fn steady_clients_do_not_excuse_other_failures() {
    let changes: [fn(&mut Record); 6] = [
        |it| it.injections[0].rollback_error = Some(String::new()),
        |it| it.injections[0].miss = Some(String::new()),
        |it| it.unread = Some(String::new()),
        |it| it.repaired_at_s = Err(String::new()),
        |it| it.events.push(Event { at_s: 3.0, kind: EventKind::Crash, text: String::new() }),
        |it| it.checks.push(check_in_sequence(&[Action::Read(Some(1))])),
    ];
    for change in changes {
        let mut record = record(1, 2.0..2.1);
        change(&mut record);
        assert!(!judge(&record).holds);
    }
}

#[test]
fn later_fault_does_not_excuse_a_slow_recovery() {
    let mut record = record(1, 2.0..9.0);
    let during = |(at_s, end_s)| Injection { at_s, until_s: Some(end_s), ..Injection::default() };
    record.injections = [(8.0, 8.5), (2.0, 4.0), (2.5, 3.0)].map(during).into();
    assert_eq!(judge(&record).time_to_recover_s.map(|it| (it * 1e3).round()), Some(4_500.0));
}

#[test]
fn repair_that_is_seen_after_its_limit_fails() {
    let record = Record { repaired_at_s: Ok(67.0), ..record(1, 2.0..2.1) };
    assert_eq!(judge(&record).failures, ["the repair took 61.00 s, and may take 1m"]);
}

#[test]
fn optional_fault_may_have_no_effect_only_if_another_has_one() {
    let mut record = record(1, 2.0..2.1);
    let hit = record.injections[0].clone();
    record.injections.push(Injection { optional: true, miss: Some(String::new()), ..hit });
    assert!(judge(&record).holds);
    record.injections.remove(0);
    assert!(!judge(&record).holds);
}

fn check_in_sequence(actions: &[Action]) -> HistoryCheck {
    let operation = |(&action, at): (&Action, u64)| {
        let (start_ns, end_ns) = (10 * at, 10 * at + 1);
        Operation { process: 0, start_ns, end_ns, key: 0, action, outcome: Completion::Ok }
    };
    HistoryCheck::of(&History::Registers(actions.iter().zip(1..).map(operation).collect()))
}

#[test]
fn lost_puts_are_told_from_stale_reads() {
    let (put, get) = (Action::Write, |value| Action::Read(Some(value)));
    for (actions, is_violation, lost) in [
        ([put(1), get(1), put(2), get(2)], false, 0),
        ([put(1), put(2), get(1), get(2)], true, 0),
        ([put(1), put(2), put(3), get(1)], true, 2),
        ([put(1), get(1), Action::Read(None), put(2)], true, 1),
    ] {
        let check = check_in_sequence(&actions);
        assert_eq!((check.violation.is_some(), check.lost_writes), (is_violation, lost));
    }
}

#[test]
fn retried_transaction_is_one_sample_and_its_append_can_be_lost() {
    let try_of = |start_ns, outcome, step| Transaction {
        process: 0,
        start_ns,
        end_ns: start_ns + 10,
        steps: vec![step],
        outcome,
    };
    let tries = vec![
        try_of(0, Completion::Fail, Step::Append { key: 0, element: 1 }),
        try_of(10, Completion::Ok, Step::Append { key: 0, element: 2 }),
        try_of(30, Completion::Ok, Step::Read { key: 0, list: Vec::new() }),
    ];
    let samples = Sample::all(&[], &tries, 1, 0.0);
    assert_eq!((samples.len(), samples[0].start_s, samples[0].is_ok()), (2, 0.0, true));
    let check = HistoryCheck::of(&History::Lists(tries));
    assert_eq!((check.acknowledged_writes, check.lost_writes), (1, 1));
}
