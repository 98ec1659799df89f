//! The thread that runs the clock of a node.

use std::{io, pin::pin, sync::Arc, thread, time::Duration};

use crossbeam::atomic::AtomicCell;
use palisade_clock::{KernelClock, Oscillator, Timestamp};
use palisade_sync::Sender;
use palisade_timekeeping::{
    MachineTime, NodeClock, Standing, TimeConfig, TimeEffects, TimeInput, TimeRecord, View,
};
use palisade_wal::{ClockMark, DataDir, DataDirError};
use tokio::{
    sync::mpsc,
    task::{JoinSet, LocalSet},
    time::{Instant, sleep},
};

use super::links::{Link, Links};
use crate::{ClockConfig, shard_command::ShardCommand};

/// Events of the shards that wait for the thread, at most. The shards repeat those beyond.
const MAX_EVENTS: usize = 1024;

/// Pause after a failed write of the clock's record.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum Event {
    Standing(Standing),
    Wanted(Timestamp),
    Link(Link),
    Close,
}

/// The way from a shard to the clock. No call waits.
#[derive(Clone, Debug)]
pub(crate) struct ClockHandle {
    view: Arc<AtomicCell<View>>,
    events: mpsc::Sender<Event>,
}

impl ClockHandle {
    pub(crate) fn view(&self) -> View {
        self.view.load()
    }

    /// Returns false if the standing must be sent again.
    pub(super) fn set_standing(&self, standing: Standing) -> bool {
        self.events.try_send(Event::Standing(standing)).is_ok()
    }

    /// Asks for a ceiling above `ts`. The caller repeats that until the view shows it.
    pub(super) fn want(&self, ts: Timestamp) {
        drop(self.events.try_send(Event::Wanted(ts)));
    }

    /// Hands a connection over. It ends if the thread has too much to do.
    pub(crate) fn add_link(&self, link: Link) {
        drop(self.events.try_send(Event::Link(link)));
    }
}

/// The thread of a node's clock.
#[derive(Debug)]
pub(crate) struct ClockThread {
    pub(crate) handle: ClockHandle,
    thread: thread::JoinHandle<()>,
}

impl ClockThread {
    /// Starts the clock from the record in a directory. It writes nothing before a shard has run.
    /// `logged_ts` is the highest timestamp in the logs.
    pub(crate) fn start(
        (config, settings): (TimeConfig, ClockConfig),
        directory: Arc<DataDir>,
        logged_ts: Timestamp,
        shards: Vec<Sender<ShardCommand>>,
    ) -> io::Result<Self> {
        let ClockMark { ceiling_us, era } = directory.clock();
        let record = TimeRecord::from_parts(ceiling_us, &era);
        let clock = NodeClock::new(config, record, logged_ts, machine_time(&settings.utc_clock()));
        let (sender, events) = mpsc::channel(MAX_EVENTS);
        let view = Arc::new(AtomicCell::new(clock.view()));
        let handle = ClockHandle { view: view.clone(), events: sender };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("palisade-clock".to_owned()).spawn(move || {
            let (utc, links, writes) = (settings.utc_clock(), Links::new(), JoinSet::new());
            let driver = Driver { clock, utc, view, links, directory, writes, shards };
            LocalSet::new().block_on(&runtime, driver.run(events));
        })?;
        Ok(Self { handle, thread })
    }

    /// Ends the clock, after all shards have ended. Waits for its last write.
    pub(crate) fn close(self) {
        self.handle.events.blocking_send(Event::Close).expect("the thread runs until then");
        self.thread.join().expect("a panic ends the process");
    }
}

struct Driver {
    clock: NodeClock,
    utc: KernelClock,
    view: Arc<AtomicCell<View>>,
    links: Links,
    directory: Arc<DataDir>,
    /// The pending write, on another thread. It returns its record if that must be written again.
    writes: JoinSet<Option<TimeRecord>>,
    shards: Vec<Sender<ShardCommand>>,
}

impl Driver {
    async fn run(mut self, mut events: mpsc::Receiver<Event>) {
        let mut tick = pin!(sleep(Duration::ZERO));
        loop {
            tokio::select! {
                (from, message) = self.links.receive() => {
                    self.step(TimeInput::Message(from, message));
                }
                event = events.recv() => match event {
                    Some(Event::Standing(standing)) => self.step(TimeInput::Standing(standing)),
                    Some(Event::Wanted(ts)) => self.step(TimeInput::Wanted(ts)),
                    Some(Event::Link(link)) => self.links.add(link).await,
                    Some(Event::Close) | None => return self.close().await,
                },
                Some(Ok(failed)) = self.writes.join_next() => match failed {
                    Some(record) => self.write(record),
                    None => self.step(TimeInput::Written),
                },
                () = &mut tick => {
                    self.step(TimeInput::Tick);
                    let pause = Duration::from_micros(self.clock.next_tick_us());
                    tick.as_mut().reset(Instant::now() + pause);
                }
            }
        }
    }

    fn step(&mut self, input: TimeInput) {
        let sender = if let TimeInput::Message(from, _) = input { Some(from) } else { None };
        let TimeEffects { answer, question, write } =
            self.clock.step(input, machine_time(&self.utc));
        let view = self.clock.view();
        let has_risen = self.view.swap(view).ceiling_ts() < view.ceiling_ts();
        if let Some((to, answer)) = sender.zip(answer) {
            self.links.answer(to, &answer);
        }
        if let Some((audience, question)) = question {
            self.links.ask(audience, &question);
        }
        if let Some(record) = write {
            self.write(record);
        }
        if has_risen {
            // If a mailbox is full, its messages make a turn due.
            self.shards.iter().for_each(|shard| drop(shard.try_send(ShardCommand::Wake)));
        }
    }

    fn write(&mut self, record: TimeRecord) {
        let directory = self.directory.clone();
        self.writes.spawn_blocking(move || {
            let error = write(&directory, record).err()?;
            tracing::error!("{error}; the clock's ceiling needs two nodes that can write");
            thread::sleep(RETRY_PAUSE);
            Some(record)
        });
    }

    async fn close(mut self) {
        self.writes.join_next().await;
        let last = self.clock.close(machine_time(&self.utc));
        if let Some(Err(error)) = last.map(|record| write(&self.directory, record)) {
            tracing::warn!("{error}; the next start may pause for a second");
        }
    }
}

fn write(directory: &DataDir, record: TimeRecord) -> Result<(), DataDirError> {
    directory.record_clock(ClockMark { ceiling_us: record.ceiling_us, era: record.era_bytes() })
}

fn machine_time(utc: &KernelClock) -> MachineTime {
    let (wall, oscillator, _) = Oscillator::read_after(|| utc.now().wall);
    MachineTime { oscillator, wall }
}
