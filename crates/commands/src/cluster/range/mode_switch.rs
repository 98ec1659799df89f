//! Changes the replication mode of a range, and waits until it serves in the new one.

use std::time::{Duration, Instant};

use palisade_client::{Client, Mode, RangeId};
use palisade_map::Change;
use serde_json::json;

use crate::{Failure, cluster::moves::change_range, failed, output::Output};

/// Interval between two looks at the range map.
const LOOK: Duration = Duration::from_millis(10);

/// How long a change may take before the command gives up. The range continues to change.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// Changes the replication mode of a range.
pub(crate) async fn set_mode(
    client: &Client,
    range: RangeId,
    mode: Mode,
    output: Output,
) -> Result<(), Failure> {
    if range == RangeId::CONTROL {
        return Err(Failure::Usage(format!("{range} holds the range map, and stays in Raft mode")));
    }
    let start = Instant::now();
    let changed = change_range(client, range, |map, known, _| {
        let has_mode = known.mode == mode;
        // Or it will have it soon.
        let is_done = has_mode != map.changes_mode(known);
        Ok((!is_done).then_some(Change::SetMode { range, version: known.version, mode }))
    })
    .await?;
    loop {
        let topology = client.internal().fetch_topology().await.map_err(failed)?;
        if let Some(known) = changed.find_in(&topology.ranges)
            && !known.is_switching
        {
            let took = start.elapsed();
            return output.result(
                format_args!("{range}: {} mode after {} ms", known.mode, took.as_millis()),
                &json!({ "range": range, "mode": known.mode, "seconds": took.as_secs_f64() }),
            );
        }
        if start.elapsed() > MAX_WAIT {
            return Err(Failure::Failed(format!(
                "{range} still changes its mode: too few of its replicas answer"
            )));
        }
        tokio::time::sleep(LOOK).await;
    }
}
