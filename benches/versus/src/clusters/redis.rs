//! A primary and two replicas of Redis. They have no consensus: a failover can lose writes.
//!
//! `WAIT 1` waits for a replica, which with `appendfsync always` answers after its sync. `WAITAOF`
//! would be unfair: it holds a single writer until the replica's next report, for up to a second.
//! Both block their connection, so clients that share one batch their writes on a second one.

use std::{fs, ops::Range, path::Path, process::Command, sync::Arc, time::Duration};

use anyhow::{Context, ensure};
use bytes::Bytes;
use palisade_bench::{Peer, Trial, results::Run};
use palisade_cluster::free_ports;
use palisade_load::{Cause, Database, Store};
use redis::{
    AsyncConnectionConfig, Client, Cmd, InfoDict, RedisResult, aio::MultiplexedConnection, cmd,
    pipe,
};
use rustix::process::Signal;

use super::{
    group_commit::{Batch, GroupCommit},
    processes::Processes,
};
use crate::contest::Running;

/// The settings with which a server syncs each write.
const DURABILITY: [(&str, &str); 3] =
    [("appendonly", "yes"), ("appendfsync", "always"), ("no-appendfsync-on-rewrite", "no")];

const TIMEOUT: Option<Duration> = Some(Duration::from_secs(10));

pub(super) struct Redis {
    primary: Arc<Server>,
    version: String,
    peer: Peer,
    _processes: Processes,
}

impl Redis {
    pub(super) async fn start(dir: &Path, trial: &Trial) -> anyhow::Result<Self> {
        let primary = free_ports(3).context("no three ports are free")?;
        let (mut processes, mut version) = (Processes::new(dir, Signal::KILL), String::new());
        for port in primary..primary + 3 {
            let data_dir = dir.join(port.to_string());
            fs::create_dir(&data_dir)?;
            let mut command = Command::new("redis-server");
            command.args(["--bind", "127.0.0.1", "--port", &port.to_string()]);
            command.args(["--save", "", "--repl-diskless-sync-delay", "0", "--dir"]).arg(data_dir);
            for (name, value) in DURABILITY {
                command.arg(format!("--{name}")).arg(value);
            }
            if port != primary {
                command.args(["--replicaof", "127.0.0.1", &primary.to_string()]);
            }
            processes.add(command)?;
            version = processes.wait_for(async || Server { port }.verify().await).await?;
        }
        let (primary, peer) = (Arc::new(Server { port: primary }), processes.peer("Redis"));
        peer.load(&*primary, trial).await?;
        Ok(Self { primary, version, peer, _processes: processes })
    }
}

impl Running for Redis {
    fn settings(&self) -> String {
        format!(
            "Version {}. A primary and two replicas, each with {}. WAIT 1 follows each \
             write. Clients that share a connection batch their writes on a second one. A \
             transaction uses WATCH, and retries. A failover can lose acknowledged writes.",
            self.version,
            DURABILITY.map(|(name, value)| format!("{name} {value}")).join(", ")
        )
    }

    async fn measure(&mut self, trial: &Trial) -> anyhow::Result<Run> {
        Ok(self.peer.measure(self.primary.clone(), trial).await?)
    }
}

struct Server {
    port: u16,
}

impl Server {
    async fn open(&self) -> RedisResult<MultiplexedConnection> {
        let config = AsyncConnectionConfig::new().set_connection_timeout(TIMEOUT);
        let config = config.set_response_timeout(TIMEOUT);
        let client = Client::open(("127.0.0.1", self.port))?;
        client.get_multiplexed_async_connection_with_config(&config).await
    }

    /// Returns the version, if the server syncs each write and follows any primary that it has.
    async fn verify(&self) -> anyhow::Result<String> {
        let mut connection = self.open().await?;
        for (name, expected) in DURABILITY {
            let [_, value]: [String; 2] =
                cmd("CONFIG").arg("GET").arg(name).query_async(&mut connection).await?;
            ensure!(value == expected, "{name} is {value}");
        }
        let info: InfoDict = cmd("INFO").query_async(&mut connection).await?;
        let link = info.get::<String>("master_link_status");
        ensure!(link.is_none_or(|link| link == "up"), "a replica does not follow the primary");
        ensure!(info.get("aof_rewrite_in_progress") == Some(0), "a replica has no file yet");
        info.get("redis_version").context("INFO has no version")
    }
}

impl Database for Server {
    type Store = Session;

    async fn connect(&self) -> Result<Session, Cause> {
        Ok(Session { connection: self.open().await?, writer: None })
    }

    async fn connect_shared(&self) -> Result<Option<Box<dyn Fn() -> Session>>, Cause> {
        let mut own = self.connect().await?;
        let writer = GroupCommit::start(async move |batch| own.write(batch).await);
        let session = Session { writer: Some(writer), ..self.connect().await? };
        Ok(Some(Box::new(move || session.clone())))
    }
}

#[derive(Clone)]
struct Session {
    connection: MultiplexedConnection,
    /// Set if the connection is shared. It then runs no transaction: `WATCH` applies to all.
    writer: Option<GroupCommit>,
}

impl Session {
    async fn write(&mut self, batch: Batch) -> Result<(), Cause> {
        if let Some(writer) = &self.writer {
            return writer.write(batch).await;
        }
        let mut requests = pipe();
        if !batch.rows.is_empty() {
            requests.add_command(write(&batch.rows)).ignore();
        }
        for (key, offset, part) in batch.patches {
            requests.cmd("SETRANGE").arg(&key[..]).arg(offset).arg(&part[..]).ignore();
        }
        let (copies,) =
            requests.cmd("WAIT").arg(1).arg(0).query_async(&mut self.connection).await?;
        check_replicated(copies)
    }
}

impl Store for Session {
    async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>, Cause> {
        let value: Option<Vec<u8>> =
            cmd("GET").arg(&key[..]).query_async(&mut self.connection).await?;
        Ok(value.map(Bytes::from))
    }

    async fn get_many(&mut self, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>, Cause> {
        let values: Vec<Option<Vec<u8>>> =
            request("MGET", &keys).query_async(&mut self.connection).await?;
        Ok(values.into_iter().map(|value| value.map(Bytes::from)).collect())
    }

    async fn put_many(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Cause> {
        self.write(Batch::of_rows(rows)).await
    }

    async fn patch(&mut self, key: Bytes, offset: usize, part: Bytes) -> Result<(), Cause> {
        self.write(Batch::of_patch(key, offset, part)).await
    }

    async fn scan(&mut self, _: Range<Bytes>, _: u32) -> Result<usize, Cause> {
        Err("the keys of Redis have no order".into())
    }

    async fn update(
        &mut self,
        keys: &[Bytes],
        change: impl Fn(&[Option<Bytes>]) -> Vec<(Bytes, Bytes)>,
        aborts: &mut u32,
    ) -> Result<(), Cause> {
        loop {
            let mut values = Vec::new();
            for key in keys {
                let mut requests = pipe();
                requests.cmd("WATCH").arg(&key[..]).ignore().cmd("GET").arg(&key[..]);
                let (value,): (Option<Vec<u8>>,) =
                    requests.query_async(&mut self.connection).await?;
                values.push(value.map(Bytes::from));
            }
            let mut requests = pipe();
            requests.cmd("MULTI").ignore().add_command(write(&change(&values))).ignore();
            requests.cmd("EXEC").cmd("WAIT").arg(1).arg(0);
            let (done, replicas): (Option<(String,)>, _) =
                requests.query_async(&mut self.connection).await?;
            if done.is_some() {
                return check_replicated(replicas);
            }
            *aborts += 1;
        }
    }
}

fn request<'a>(name: &str, arguments: impl IntoIterator<Item = &'a Bytes>) -> Cmd {
    let mut request = cmd(name);
    for argument in arguments {
        request.arg(&argument[..]);
    }
    request
}

fn write(rows: &[(Bytes, Bytes)]) -> Cmd {
    request("MSET", rows.iter().flat_map(|(key, value)| [key, value]))
}

fn check_replicated(replicas: u32) -> Result<(), Cause> {
    if replicas == 0 { Err("a write is on no replica".into()) } else { Ok(()) }
}
