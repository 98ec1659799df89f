//! A primary and two standbys of PostgreSQL.

use std::{
    fs,
    os::unix::{
        fs::{PermissionsExt, chown},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use anyhow::{Context, Error, ensure};
use palisade_bench::{Peer, Trial, results::Run};
use palisade_cluster::free_ports;
use palisade_tpcc::{
    Population, Scale,
    sql::{self, SqlDataset},
};
use rustix::process::Signal;
use tokio_postgres::Client;

use super::{
    postgres_store::{Pairs, SCHEMA},
    processes::Processes,
};
use crate::contest::Running;

/// Settings of all servers. The others have their defaults.
const SETTINGS: &str = "
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
dynamic_shared_memory_type = mmap
shared_buffers = 512MB
max_wal_size = 4GB
max_connections = 600
# Finer predicate locks cause fewer false conflicts at SERIALIZABLE.
max_pred_locks_per_transaction = 1024
max_pred_locks_per_page = 32
synchronous_standby_names = 'ANY 1 (*)'
";

/// The settings with which the primary and one standby sync each commit.
const DURABILITY: [(&str, &str); 3] =
    [("fsync", "on"), ("synchronous_commit", "on"), ("synchronous_standby_names", "ANY 1 (*)")];

pub(super) struct Postgres {
    /// The connection string.
    primary: String,
    version: String,
    peer: Peer,
    tpcc: Option<SqlDataset>,
    _processes: Processes,
}

impl Postgres {
    pub(super) async fn start(dir: &Path, trial: &Trial) -> anyhow::Result<Self> {
        let first_port = free_ports(3).context("no three ports are free")?;
        let (programs, primary) = (Programs::find()?, address(first_port));
        programs.hand_over(dir)?;
        // SIGKILL would leave the children and the shared memory of a server behind.
        let mut processes = Processes::new(dir, Signal::QUIT);
        for port in first_port..first_port + 3 {
            let data_dir = dir.join(port.to_string());
            if port == first_port {
                programs.create_primary(&data_dir)?;
            } else {
                programs.create_standby(&data_dir, &primary)?;
            }
            processes.add(programs.server(&data_dir, port))?;
            verify(&processes.wait_for(async || connect(&address(port)).await).await?).await?;
        }
        let client = connect(&primary).await?;
        processes.wait_for(async || check_standbys(&client).await).await?;
        let (version, peer) =
            (show(&client, "server_version").await?, processes.peer("PostgreSQL"));
        let mut postgres = Self { primary, version, peer, tpcc: None, _processes: processes };
        postgres.load(&client, trial).await?;
        Ok(postgres)
    }

    async fn load(&mut self, client: &Client, trial: &Trial) -> anyhow::Result<()> {
        if let Some(size) = trial.tpcc {
            let population = Population::new(Scale::new(size.warehouses)?, trial.seed);
            let dataset =
                SqlDataset::create(&self.primary, population).await.map_err(Error::from_boxed)?;
            return self.tpcc.insert(dataset).load().await.map_err(Error::from_boxed);
        }
        client.batch_execute(SCHEMA).await?;
        self.peer.load(&Pairs(self.primary.clone()), trial).await?;
        Ok(client.batch_execute("VACUUM ANALYZE pairs").await?)
    }
}

impl Running for Postgres {
    fn settings(&self) -> String {
        format!(
            "Version {}. A primary and two synchronous standbys, with {}. TPC-C runs at \
             SERIALIZABLE. Other transactions lock the rows that they read, at READ COMMITTED. \
             Clients that share a connection batch their writes on a second one.",
            self.version,
            DURABILITY.map(|(name, value)| format!("{name} = {value}")).join(", ")
        )
    }

    async fn measure(&mut self, trial: &Trial) -> anyhow::Result<Run> {
        let Some(dataset) = &self.tpcc else {
            return Ok(self.peer.measure(Arc::new(Pairs(self.primary.clone())), trial).await?);
        };
        Ok(self.peer.measure_sql(dataset, trial, true).await.map_err(Error::from_boxed)?.run)
    }
}

/// Opens a connection, which runs on the runtime of the caller.
pub(super) async fn connect(server: &str) -> anyhow::Result<Client> {
    Ok(sql::connect(server).await?)
}

fn address(port: u16) -> String {
    format!("host=127.0.0.1 port={port} user=postgres")
}

async fn show(client: &Client, setting: &str) -> anyhow::Result<String> {
    Ok(client.query_one("SELECT current_setting($1)", &[&setting]).await?.get(0))
}

async fn verify(client: &Client) -> anyhow::Result<()> {
    for (name, expected) in DURABILITY {
        let value = show(client, name).await?;
        ensure!(value == expected, "{name} is {value}, and not {expected}");
    }
    Ok(())
}

async fn check_standbys(primary: &Client) -> anyhow::Result<()> {
    let query = "SELECT FROM pg_stat_replication WHERE sync_state = 'quorum'";
    let standbys = primary.query(query, &[]).await?.len();
    ensure!(standbys == 2, "{standbys} of two standbys are synchronous");
    Ok(())
}

/// Runs PostgreSQL's programs. They refuse to run as root, so root runs them as `postgres`.
struct Programs {
    bin_dir: PathBuf,
    user: Option<u32>,
}

impl Programs {
    fn find() -> anyhow::Result<Self> {
        let output = |program: &str, arguments: &[&str]| {
            let output = Command::new(program).args(arguments).output();
            let output = output.with_context(|| format!("cannot run {program}"))?;
            ensure!(output.status.success(), "{program} {arguments:?} failed");
            anyhow::Ok(String::from_utf8(output.stdout)?.trim().to_owned())
        };
        let is_root = output("id", &["-u"])? == "0";
        let user = if is_root { Some(output("id", &["-u", "postgres"])?.parse()?) } else { None };
        Ok(Self { bin_dir: output("pg_config", &["--bindir"])?.into(), user })
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.bin_dir.join(program));
        command.current_dir("/");
        if let Some(user) = self.user {
            command.uid(user);
        }
        command
    }

    fn run(&self, program: &str, arguments: &[&str], data_dir: &Path) -> anyhow::Result<()> {
        let output = self.command(program).args(arguments).arg("-D").arg(data_dir).output();
        let output = output.with_context(|| format!("cannot run {program}"))?;
        ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Lets the programs write in `dir`, whose parent is the temporary directory of this process.
    fn hand_over(&self, dir: &Path) -> anyhow::Result<()> {
        if let (Some(user), Some(parent)) = (self.user, dir.parent()) {
            chown(dir, Some(user), None)?;
            fs::set_permissions(parent, fs::Permissions::from_mode(0o711))?;
        }
        Ok(())
    }

    fn create_primary(&self, data_dir: &Path) -> anyhow::Result<()> {
        self.run("initdb", &["--auth=trust", "--username=postgres", "--locale=C"], data_dir)?;
        let config = data_dir.join("postgresql.conf");
        Ok(fs::write(&config, fs::read_to_string(&config)? + SETTINGS)?)
    }

    fn create_standby(&self, data_dir: &Path, primary: &str) -> anyhow::Result<()> {
        let arguments = ["--write-recovery-conf", "--checkpoint=fast", "--dbname", primary];
        self.run("pg_basebackup", &arguments, data_dir)
    }

    fn server(&self, data_dir: &Path, port: u16) -> Command {
        let mut command = self.command("postgres");
        command.arg("-D").arg(data_dir).args(["-p", &port.to_string()]);
        command
    }
}
