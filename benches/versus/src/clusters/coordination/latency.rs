//! The time from the acknowledgement of a put to its arrival at a watch of another client.
//!
//! It is negative if the event arrives first. A slow acknowledgement would make it look short, so
//! the time from the call of the put is reported too.

use std::{
    cell::Cell,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::Context;
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

use super::{
    figures::{Figure, Unit},
    service::{Connection, Delivery, Receiver, Service, Watches},
    timing::{Timing, beside},
    writers::Stamp,
};

/// The pause before a put is random up to this, so that puts are not in step with any timer.
const MAX_PAUSE_US: u64 = 4_000;

const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// The newest delivery.
#[derive(Default)]
struct Inbox {
    /// The sequence number of the put, and the time of its arrival.
    newest: Cell<Option<(usize, Instant)>>,
    arrived: Notify,
}

pub(super) async fn measure(service: &impl Service, timing: Timing) -> anyhow::Result<Vec<Figure>> {
    let (writer, watcher) = (service.connect().await?, service.connect().await?);
    let watches = watcher.watch(vec!["settings/".to_owned()]).await?;
    let inbox = Rc::new(Inbox::default());
    let receiver: Receiver = Rc::new({
        let inbox = inbox.clone();
        move |Delivery { value, .. }| {
            inbox.newest.set(Some((Stamp::of(value)?.sequence, Instant::now())));
            inbox.arrived.notify_one();
            Ok(())
        }
    });
    let (mut from_ack_us, mut from_call_us) = (Vec::new(), Vec::new());
    let write = async {
        let start = Instant::now() + timing.warm_up;
        let mut sequence = 0;
        while from_ack_us.is_empty() || start.elapsed() < timing.measured {
            let [called, acknowledged, arrived] = time_put(&writer, &inbox, sequence).await?;
            if called >= start {
                from_ack_us.push(signed_us(acknowledged, arrived));
                from_call_us.push(signed_us(called, arrived));
            }
            sequence += 1;
        }
        Ok(())
    };
    beside(watches.follow(receiver), write).await?;
    Ok(vec![
        Figure::new("from the acknowledgement, p50", Unit::Micros, rank(&mut from_ack_us, 50)),
        Figure::new("from the acknowledgement, p99", Unit::Micros, rank(&mut from_ack_us, 99)),
        Figure::new("from the call, p50", Unit::Micros, rank(&mut from_call_us, 50)),
        Figure::new("from the call, p99", Unit::Micros, rank(&mut from_call_us, 99)),
    ])
}

/// Returns the times of the call of a put, of its acknowledgement, and of its delivery.
async fn time_put(
    writer: &impl Connection,
    inbox: &Inbox,
    sequence: usize,
) -> anyhow::Result<[Instant; 3]> {
    sleep(Duration::from_micros(fastrand::u64(..MAX_PAUSE_US))).await;
    let (value, called) = (Stamp { writer: 0, sequence }.value(), Instant::now());
    writer.put("settings/color".to_owned(), value).await?;
    let acknowledged = Instant::now();
    timeout(DELIVERY_TIMEOUT, inbox.arrived.notified()).await.context("a put is not delivered")?;
    match inbox.newest.take() {
        Some((delivered, arrived)) if delivered == sequence => Ok([called, acknowledged, arrived]),
        _ => anyhow::bail!("the watch delivers another put than number {sequence}"),
    }
}

fn signed_us(from: Instant, to: Instant) -> f64 {
    (to.duration_since(from).as_secs_f64() - from.duration_since(to).as_secs_f64()) * 1e6
}

/// Returns a percentile of at least one sample, by the nearest rank.
fn rank(samples: &mut [f64], percent: usize) -> f64 {
    let rank = (samples.len() * percent).div_ceil(100);
    *samples.select_nth_unstable_by(rank - 1, f64::total_cmp).1
}
