//! Checks that the instructions of large queries grow about linearly with their rows.

use std::{collections::BTreeMap, thread};

use palisade_sql::Shared;

use crate::{
    counters::{Counters, PROFILES},
    embedded,
    failure::Failure,
    sql::{self, Sessions},
    valgrind,
};

/// The rows of the small and of the large table.
const SIZES: [usize; 2] = [20_000, 200_000];

/// The large table may take so many times the instructions of the small one.
const MAX_FACTOR: f64 = 14.0;

/// The prefix of the name of a child's case. The rows follow it.
pub(crate) const CASE_PREFIX: &str = "growth/";

/// With this memory, both sizes spill.
const SMALL_WORK_MEM: &str = "256kB";

struct Query {
    name: &'static str,
    text: &'static str,
    can_spill: bool,
}

const QUERIES: [Query; 6] = [
    Query { name: "scan", text: "SELECT max(length(note)) FROM t", can_spill: false },
    Query {
        name: "sort",
        text: "SELECT id, note FROM t ORDER BY kind, note OFFSET (SELECT max(id) - 1 FROM t)",
        can_spill: true,
    },
    Query {
        name: "hash join",
        text: "SELECT count(b.amount) FROM t a JOIN t b ON b.note = a.note",
        can_spill: true,
    },
    Query {
        name: "groups",
        text: "SELECT max(s) FROM (SELECT sum(amount) s FROM t GROUP BY note) g",
        can_spill: true,
    },
    Query {
        name: "window, many partitions",
        text: "SELECT max(r) \
               FROM (SELECT rank() OVER (PARTITION BY kind ORDER BY note) r FROM t) w",
        can_spill: true,
    },
    Query {
        name: "window, one partition",
        text: "SELECT max(s) FROM (SELECT sum(amount) OVER (ORDER BY id ROWS BETWEEN 9 PRECEDING \
               AND UNBOUNDED FOLLOWING) s FROM t) w",
        can_spill: true,
    },
];

/// The instructions of each query, by its name.
type Instructions = BTreeMap<String, u64>;

/// Counts both sizes, and prints their factors. Returns false if one is too high.
pub(crate) fn check() -> Result<bool, Failure> {
    let count =
        |rows| valgrind::count_in_child::<Instructions>(&format!("{CASE_PREFIX}{rows}"), None);
    let [small, large] = thread::scope(|scope| {
        let children = SIZES.map(|rows| scope.spawn(move || count(rows)));
        children.map(|child| child.join().expect("a count does not panic"))
    });
    let (small, large, mut holds) = (small?, large?, true);
    println!(
        "{:36}{:>24}{:>24}{:>8}",
        "", "instructions for a row", "at ten times the rows", "factor"
    );
    for (name, &of_small) in &small {
        let factor = large[name] as f64 / of_small as f64;
        let [first, second] = [of_small / SIZES[0] as u64, large[name] / SIZES[1] as u64];
        let verdict = if factor <= MAX_FACTOR { "" } else { "  too high" };
        println!("{name:36}{first:>24}{second:>24}{factor:>8.1}{verdict}");
        holds &= factor <= MAX_FACTOR;
    }
    Ok(holds)
}

/// Counts all queries over so many rows, in this process.
pub(crate) fn count(rows: usize) -> Result<Instructions, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    runtime.block_on(async {
        let (db, shared) = (palisade::open("mem:").await?, Shared::default());
        let usage = shared.spill_disk.usage().clone();
        let mut sessions = Sessions::prepare(&db, shared, &[], &sql::query_tables(rows), 1).await?;
        db.compact().await?;
        embedded::enter_virtual_time(db.clone());
        let mut counts = Instructions::new();
        for must_spill in [false, true] {
            if must_spill {
                sessions.run(&format!("SET palisade.work_mem = '{SMALL_WORK_MEM}'")).await?;
            }
            for Query { name, text, .. } in
                QUERIES.iter().filter(|own| own.can_spill || !must_spill)
            {
                let (written_bytes, before) = (usage.written_bytes(), Counters::read(PROFILES[0])?);
                sessions.run(text).await?;
                let after = Counters::read(PROFILES[1])?;
                if (usage.written_bytes() > written_bytes) != must_spill {
                    return Err(
                        format!("{name} must spill with {SMALL_WORK_MEM}, and only then").into()
                    );
                }
                let name = format!("{name}{}", if must_spill { ", spilling" } else { "" });
                counts.insert(name, after.instructions()? - before.instructions()?);
            }
        }
        Ok(counts)
    })
}
