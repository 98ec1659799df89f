//! All figures of one run, as lines of text.

use std::fmt::{self, Formatter};

use crate::results::{Large, Latency, Run};

pub(super) fn write(f: &mut Formatter<'_>, run: &Run) -> fmt::Result {
    write_operations(f, run)?;
    // A server of SQL does not tell its mode, its ranges or its costs.
    let is_peer = run.mode.is_empty();
    if !is_peer {
        writeln!(
            f,
            "ranges: {} at the start, {} at the end",
            run.ranges_at_start, run.ranges_at_end
        )?;
    }
    if let Some(tpcc) = run.tpcc {
        writeln!(f, "{:.0} tpmC; warehouses: {}", tpcc.tpmc, tpcc.warehouses)?;
    }
    if let Some(large) = &run.large {
        write_large(f, large)?;
    }
    if let Some(lost) = run.killed {
        let what = if lost.suspended { "suspended" } else { "killed" };
        writeln!(
            f,
            "node {} was {what}: the longest gap between puts on one range was {:.0} ms",
            lost.node, run.unavailable_ms
        )?;
    }
    if is_peer {
        Ok(())
    } else if run.is_embedded() {
        writeln!(f, "CPU per operation: {:.1} µs, with the clients", run.client_cpu_us_per_op)
    } else {
        write_cluster(f, run)
    }
}

fn write_operations(f: &mut Formatter<'_>, run: &Run) -> fmt::Result {
    let Run { workload, mode, ops_per_s, ops, seconds, errors, retries, aborts, .. } = run;
    let mode = if mode.is_empty() { &run.system } else { mode };
    writeln!(
        f,
        "{workload} on {mode}: {ops_per_s:.0} operations/s ({ops} in {seconds:.1} s, {errors} \
         errors, {retries} retries, {aborts} aborts)"
    )?;
    writeln!(
        f,
        "when measuring ended: {} operations were due and not sent, {} sent and not answered",
        run.unsent, run.unanswered
    )?;
    let Latency { p50, p90, p99, p999, max } = run.latency_us;
    let [p50, p90, p99, p999, max] = [p50, p90, p99, p999, max].map(millis);
    writeln!(f, "latency: p50 {p50}, p90 {p90}, p99 {p99}, p99.9 {p999}, max {max}")
}

fn write_large(f: &mut Formatter<'_>, large: &Large) -> fmt::Result {
    let [committed_ms, readable_ms] = large.medians_ms();
    writeln!(
        f,
        "{} transactions of {} values of {} bytes: committed after {committed_ms:.1} ms, readable \
         after {readable_ms:.1} ms (medians)",
        large.committed_ms.len(),
        large.keys,
        large.value_bytes
    )?;
    for (when, puts) in [("before", large.puts_before_us), ("during", large.puts_during_us)] {
        let [p50, p99, max] = [puts.p50, puts.p99, puts.max].map(millis);
        writeln!(f, "puts {when} them: p50 {p50}, p99 {p99}, max {max}")?;
    }
    Ok(())
}

fn write_cluster(f: &mut Formatter<'_>, run: &Run) -> fmt::Result {
    let servers = run.server_cpu_us_per_op.map_or("unknown".to_owned(), |us| format!("{us:.1} µs"));
    writeln!(
        f,
        "CPU per operation: servers {servers}, clients {:.1} µs",
        run.client_cpu_us_per_op
    )?;
    let per_op = |count: u64| count as f64 / run.ops.max(1) as f64;
    let [entries, bytes, syncs, messages] =
        [run.log_entries, run.log_bytes, run.log_syncs, run.messages].map(per_op);
    writeln!(
        f,
        "all nodes, per operation: {entries:.1} log entries of {bytes:.0} bytes in total, \
         {syncs:.2} syncs, {messages:.1} messages"
    )?;
    write!(f, "executor: {}", run.executor)?;
    if run.kernel_entries > 0 {
        let entries = per_op(run.kernel_entries) / f64::from(run.nodes);
        write!(f, "; {entries:.1} entries into the kernel per operation and node")?;
    }
    writeln!(f)?;
    let Some(clock) = run.clock else { return Ok(()) };
    let Latency { p50, p99, .. } = run.commit_wait_us;
    writeln!(f, "clocks: {clock}")?;
    writeln!(f, "commits waited for them {p50} µs (p50), {p99} µs (p99) beyond their replication")
}

/// An embedded database answers within microseconds, which need a third decimal place.
fn millis(us: u64) -> String {
    format!("{:.*} ms", if us < 10 { 3 } else { 2 }, us as f64 / 1e3)
}
