//! The clock of a run, and its events.

use std::{
    cell::RefCell,
    fmt,
    time::{Duration, Instant},
};

use serde::Serialize;

use crate::Cluster;

/// One line of a timeline.
#[derive(Clone, Debug, Serialize)]
pub struct Event {
    /// Seconds since the load began.
    pub at_s: f64,
    /// The source of the event.
    pub kind: EventKind,
    /// The event in words, such as `kill n0`.
    pub text: String,
}

/// The source of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    /// A fault was injected.
    Fault,
    /// A fault was rolled back.
    Rollback,
    /// The status of the cluster has changed.
    Cluster,
    /// The clients have left or regained the steady state.
    Clients,
    /// A node has ended by itself, or its planned stop has failed.
    Crash,
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:7.2} s  {:8}  {}", self.at_s, self.kind, self.text)
    }
}

/// Collects the events of the tasks of one run.
pub struct Timeline<'a> {
    start: Instant,
    events: RefCell<Vec<Event>>,
    on_event: &'a dyn Fn(&Event),
}

impl<'a> Timeline<'a> {
    /// Starts the clock. `on_event` is called as events happen.
    pub fn start(on_event: &'a dyn Fn(&Event)) -> Self {
        Self { start: Instant::now(), events: RefCell::default(), on_event }
    }

    /// Returns the seconds since the start.
    pub fn now_s(&self) -> f64 {
        self.start.elapsed().as_secs_f64()
    }

    /// Waits until a time after the start.
    pub async fn sleep_until(&self, at: Duration) {
        tokio::time::sleep_until((self.start + at).into()).await;
    }

    /// Adds an event at the present time.
    pub fn record(&self, kind: EventKind, text: String) {
        let event = Event { at_s: self.now_s(), kind, text };
        (self.on_event)(&event);
        self.events.borrow_mut().push(event);
    }

    /// Records how a node has failed, with the last lines of its log.
    pub fn record_crash(&self, cluster: &Cluster, node: u16, how: &str) {
        let log = cluster.last_words(node);
        let lines: Vec<_> = log.lines().collect();
        let last = lines[lines.len().saturating_sub(3)..].join(" ");
        self.record(EventKind::Crash, format!("n{node} {how}: {last}"));
    }

    /// Returns the events in their order.
    pub fn into_events(self) -> Vec<Event> {
        self.events.into_inner()
    }
}

/// Lists nodes or ranges as the program spells them: `n0, n2`.
pub fn names(prefix: char, numbers: impl IntoIterator<Item = impl fmt::Display>) -> String {
    numbers.into_iter().map(|it| format!("{prefix}{it}")).collect::<Vec<_>>().join(", ")
}
