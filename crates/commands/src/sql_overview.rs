//! The tables and the statements on the web page of a node.
//!
//! The store knows only the sizes of ranges. So a range within a table counts with its reported
//! size, and the rest of the table is read slowly, in the background, while the page is viewed.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use palisade_client::{Bytes, Client};
use palisade_server::{RangeSizes, SqlOverview};
use palisade_sql::{Error, StatementTimes, stored_tables};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;
use tokio::{task::spawn_local, time::sleep};

use crate::sql_waits::Waits;

const SHOWN_STATEMENTS: usize = 20;

/// A measurement reads about 10 MB a second.
const PAUSE_PER_BYTE: Duration = Duration::from_nanos(100);

/// The pause after a measurement, in addition to ten times its duration.
const MIN_PAUSE: Duration = Duration::from_secs(2);

#[derive(Serialize)]
struct Sizes {
    /// The bytes of each table, once they are known.
    databases: BTreeMap<String, BTreeMap<String, Option<u64>>>,
    error: Option<String>,
    /// The earliest beginning of the next measurement. `None` while one runs.
    #[serde(skip)]
    due: Option<Instant>,
}

pub(crate) fn of(times: StatementTimes) -> SqlOverview {
    let sizes = Sizes { databases: BTreeMap::new(), error: None, due: Some(Instant::now()) };
    let (sizes, waits) = (Arc::new(Mutex::new(sizes)), Waits::default());
    Box::new(move |client, ranges| {
        let now = Instant::now();
        if sizes.lock().due.take_if(|due| *due <= now).is_some() {
            let (client, sizes) = (client.with_timeout(Duration::from_secs(10)), sizes.clone());
            spawn_local(async move {
                let error = measure_all(&client, &ranges, &sizes).await.err();
                sizes.lock().error = error.map(|it| it.to_string());
                sizes.lock().due = Some(Instant::now() + MIN_PAUSE + 10 * now.elapsed());
            });
        }
        let statements = times.top(SHOWN_STATEMENTS).into_iter().map(|(text, calls, total)| {
            json!({ "text": text, "calls": calls, "total_us": total.as_micros() as u64 })
        });
        let (statements, waits) = (Vec::from_iter(statements), waits.refresh(client));
        json!({ "sizes": *sizes.lock(), "statements": statements, "waits": waits })
    })
}

async fn measure_all(
    client: &Client,
    ranges: &RangeSizes,
    sizes: &Mutex<Sizes>,
) -> Result<(), Error> {
    let databases = stored_tables(client).await?;
    let old = std::mem::take(&mut sizes.lock().databases);
    for (database, tables) in &databases {
        let known = |name| *old.get(database)?.get(name)?;
        let listed = tables.iter().map(|it| (it.name.clone(), known(&it.name)));
        sizes.lock().databases.insert(database.clone(), listed.collect());
    }
    for (database, tables) in databases {
        for table in tables {
            let bytes = measure(client, ranges, table.span).await?;
            sizes
                .lock()
                .databases
                .entry(database.clone())
                .or_default()
                .insert(table.name, Some(bytes));
        }
    }
    Ok(())
}

async fn measure(client: &Client, ranges: &RangeSizes, span: Range<Bytes>) -> Result<u64, Error> {
    let within = ranges.iter().filter(|(it, _)| span.start <= it.start && it.end <= span.end);
    let (mut begin, mut total) = (span.start.clone(), 0);
    for (range, bytes) in within {
        total += bytes + read(client, begin..range.start.clone()).await?;
        begin = range.end.clone();
    }
    Ok(total + read(client, begin..span.end).await?)
}

/// Each page has its own snapshot, so that a slow reader keeps no old versions alive.
async fn read(client: &Client, mut span: Range<Bytes>) -> Result<u64, Error> {
    let mut total = 0;
    while !span.is_empty()
        && let Some(rows) =
            client.scan(span.clone()).next_page().await.map_err(palisade_sql::of_client)?
        && let Some(last) = rows.last()
    {
        let bytes: usize = rows.iter().map(|it| it.key.len() + it.value.len()).sum();
        span.start = [&last.key[..], &[0]].concat().into();
        total += bytes as u64;
        sleep(PAUSE_PER_BYTE * bytes as u32).await;
    }
    Ok(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ranges_within_a_table_are_not_read() {
        let client = palisade::open("mem:").await.unwrap();
        for key in ["a", "b", "c", "d", "e"] {
            client.put(key, "123").await.unwrap();
        }
        let ranges = ["a".."c", "c".."d", "d".."z"].map(|it| (it.start.into()..it.end.into(), 100));
        assert_eq!(measure(&client, &ranges.into(), "b".into().."e".into()).await, Ok(108));
    }
}
