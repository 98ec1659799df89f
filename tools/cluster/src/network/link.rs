//! The directed link from one node to another.

use std::{sync::Arc, time::Duration};

use tokio::sync::{Notify, watch};

use super::uplink::Uplink;

/// How a link treats the bytes in its one direction. The default delivers them at once.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LinkShape {
    /// The time from the sender to the receiver.
    pub delay: Duration,
    /// The probability that a packet is lost, from 0 to 1.
    ///
    /// TCP turns loss into delay, and that is modelled: a lost packet holds up its connection until
    /// a round trip after the next write, or for a timeout of 200 ms without one. Each lost
    /// retransmission adds a timeout, which doubles. The congestion window does not shrink.
    pub loss: f64,
    /// True if nothing arrives. Open connections stay open, and deliver their bytes once the link
    /// is whole. New connections get no answer, because a handshake needs both directions.
    pub is_cut: bool,
}

/// The state that the connections over a link share with the handles that change it.
#[derive(Debug)]
pub(crate) struct Link {
    shape: watch::Sender<LinkShape>,
    silenced: Notify,
    pub(super) uplink: Arc<Uplink>,
}

impl Link {
    pub(super) fn new(uplink: Arc<Uplink>) -> Arc<Self> {
        Arc::new(Self { shape: watch::Sender::default(), silenced: Notify::new(), uplink })
    }

    pub(super) fn shape(&self) -> LinkShape {
        *self.shape.borrow()
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut LinkShape)) {
        self.shape.send_modify(change);
    }

    pub(super) async fn wait_until_whole(&self) {
        if self.shape().is_cut {
            let mut changes = self.shape.subscribe();
            changes.wait_for(|shape| !shape.is_cut).await.expect("the link holds the sender");
        }
    }

    pub(super) fn silence(&self) {
        self.silenced.notify_waiters();
    }

    /// Waits for the next call of [`Link::silence`].
    pub(super) async fn wait_until_silenced(&self) {
        self.silenced.notified().await;
    }
}
