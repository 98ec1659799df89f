//! The least that a replicated put costs on this machine. It is a yardstick, and no database.
//!
//! ```text
//! client ── batch ──▶ leader ── batch ──▶ two followers     a batch: length, CRC, rows
//! ```
//!
//! Each process checks the CRC, syncs the batch with `O_DIRECT`, and keeps the rows in a
//! `BTreeMap`. The leader replies once it and the first follower have synced.
//!
//! Left out: reads, terms, versions, outcomes, SSTables, and any failure.

use std::{
    collections::BTreeMap,
    env,
    fs::File,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    ops::Range,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use anyhow::{Context, ensure};
use bytes::{Buf, BufMut, Bytes};
use clap::Args;
use palisade_bench::{Trial, results::Run};
use palisade_cluster::free_ports;
use palisade_load::{Cause, Database, Store};
use rustix::process::Signal;

use super::{
    group_commit::{Batch, GroupCommit},
    processes::Processes,
};
use crate::contest::Running;

pub(super) const ONLY_PUTS: &str = "it takes only puts, on one connection";

const HEADER_BYTES: usize = 8;
const PAGE_BYTES: usize = 4096;
const BUFFER_BYTES: usize = 1 << 20;
const LOG_BYTES: usize = 64 << 20;

#[derive(Debug, Args)]
pub(crate) struct Replica {
    log: PathBuf,
    port: u16,
    followers: Vec<u16>,
}

impl Replica {
    /// Serves one connection after the other.
    pub(crate) fn serve(&self) -> anyhow::Result<()> {
        let mut memory = vec![0; BUFFER_BYTES + PAGE_BYTES];
        let aligned = memory.as_ptr().align_offset(PAGE_BYTES);
        let buffer = &mut memory[aligned..][..BUFFER_BYTES];
        let flags = libc::O_DIRECT | libc::O_DSYNC;
        let mut log =
            File::options().create_new(true).write(true).custom_flags(flags).open(&self.log)?;
        (0..LOG_BYTES / BUFFER_BYTES).try_for_each(|_| log.write_all(buffer))?;
        let followers: Vec<_> =
            self.followers.iter().copied().map(dial).collect::<Result<_, _>>()?;
        let (first, others) = followers.split_at(followers.len() / 2);
        let (mut rows, mut end) = (BTreeMap::new(), 0);
        for upstream in TcpListener::bind(("127.0.0.1", self.port))?.incoming() {
            let mut upstream = upstream?;
            upstream.set_nodelay(true)?;
            while let Some(bytes) = receive(&mut upstream, buffer)? {
                followers.iter().try_for_each(|mut it| it.write_all(&buffer[..bytes]))?;
                let pages = &buffer[..bytes.next_multiple_of(PAGE_BYTES)];
                log.write_all_at(pages, end as u64)?;
                end = (end + pages.len()) % (LOG_BYTES - BUFFER_BYTES);
                first.iter().try_for_each(await_reply)?;
                upstream.write_all(&[1])?;
                let mut batch = &buffer[HEADER_BYTES..bytes];
                while batch.has_remaining() {
                    rows.insert(take_field(&mut batch), take_field(&mut batch));
                }
                others.iter().try_for_each(await_reply)?;
            }
        }
        Ok(())
    }
}

/// Reads the one batch in flight. Returns its size, or `None` at the end of the stream.
fn receive(from: &mut TcpStream, buffer: &mut [u8]) -> anyhow::Result<Option<usize>> {
    let read @ 1.. = from.read(buffer)? else { return Ok(None) };
    let begun = read.max(HEADER_BYTES);
    from.read_exact(&mut buffer[read..begun])?;
    let mut header = &buffer[..];
    let (bytes, crc) = (header.get_u32() as usize, header.get_u32());
    from.read_exact(buffer.get_mut(begun..bytes).context("a batch has a wrong length")?)?;
    ensure!(crc == crc32fast::hash(&buffer[HEADER_BYTES..bytes]), "a batch is damaged");
    Ok(Some(bytes))
}

fn encode(rows: &[(Bytes, Bytes)], out: &mut Vec<u8>) {
    out.resize(HEADER_BYTES, 0);
    for field in rows.iter().flat_map(|(key, value)| [key, value]) {
        out.put_u32(field.len() as u32);
        out.put_slice(field);
    }
    let header = [out.len() as u32, crc32fast::hash(&out[HEADER_BYTES..])].map(u32::to_be_bytes);
    out[..HEADER_BYTES].copy_from_slice(header.as_flattened());
}

fn take_field(batch: &mut &[u8]) -> Box<[u8]> {
    let length = batch.get_u32() as usize;
    batch.split_off(..length).expect("the CRC is right").into()
}

fn dial(port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_nodelay(true).map(|()| stream)
}

fn await_reply(mut from: &TcpStream) -> io::Result<()> {
    from.read_exact(&mut [0])
}

pub(super) struct Floor {
    leader: Arc<Leader>,
    processes: Processes,
}

impl Floor {
    pub(super) async fn start(dir: &Path) -> anyhow::Result<Self> {
        let leader = free_ports(3).context("no three ports are free")?;
        let mut processes = Processes::new(dir, Signal::KILL);
        for ports in [&[leader + 1][..], &[leader + 2], &[leader, leader + 1, leader + 2]] {
            let mut command = Command::new(env::current_exe()?);
            command
                .arg("floor")
                .arg(dir.join(ports[0].to_string()))
                .args(ports.iter().map(u16::to_string));
            processes.add(command)?;
            processes.wait_for(async || Ok(dial(ports[0])?)).await?;
        }
        Ok(Self { leader: Arc::new(Leader(leader)), processes })
    }
}

impl Running for Floor {
    fn settings(&self) -> String {
        "No database: three processes with sockets, a CRC, a synced direct write and a BTreeMap. \
         Waiting puts form one batch."
            .to_owned()
    }

    async fn measure(&mut self, trial: &Trial) -> anyhow::Result<Run> {
        Ok(self.processes.peer("floor").measure(self.leader.clone(), trial).await?)
    }
}

/// Its port.
struct Leader(u16);

impl Database for Leader {
    type Store = GroupCommit;

    async fn connect(&self) -> Result<GroupCommit, Cause> {
        Err(ONLY_PUTS.into())
    }

    async fn connect_shared(&self) -> Result<Option<Box<dyn Fn() -> GroupCommit>>, Cause> {
        let (mut stream, mut out) = (dial(self.0)?, Vec::new());
        // All clients of the thread are in the batch, so it may block.
        let writer = GroupCommit::start(async move |batch: Batch| {
            encode(&batch.rows, &mut out);
            stream.write_all(&out)?;
            Ok(await_reply(&stream)?)
        });
        Ok(Some(Box::new(move || writer.clone())))
    }
}

impl Store for GroupCommit {
    async fn put_many(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Cause> {
        self.write(Batch::of_rows(rows)).await
    }

    async fn get(&mut self, _: Bytes) -> Result<Option<Bytes>, Cause> {
        Err(ONLY_PUTS.into())
    }

    async fn scan(&mut self, _: Range<Bytes>, _: u32) -> Result<usize, Cause> {
        Err(ONLY_PUTS.into())
    }

    async fn update(
        &mut self,
        _: &[Bytes],
        _: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
        _: &mut u32,
    ) -> Result<(), Cause> {
        Err(ONLY_PUTS.into())
    }
}
