//! SQL on real nodes: logins, grants, backups, and histories under faults.

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use futures_util::future::{join_all, try_join_all};
use palisade::{Mode, Prefix};
use palisade_cluster::{Cluster, free_ports};
use palisade_history::{Completion, Step, Transaction, check_appends};
use palisade_map::Host;
use palisade_server::SqlConfig;
use palisade_tls::{ClientTls, Pem, server_name};
use palisade_wire::SQL_PREFIX;
use rustix::process::Signal;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_postgres::{Client, Config, Error, NoTls, SimpleQueryMessage, Statement};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        self,
        pki_types::{CertificateDer, pem::PemObject},
        version::{TLS12, TLS13},
    },
};

use crate::support::{self, job::Job, pause, run, shell::Shell};

/// Logs in on loopback. With the file of an authority, it uses TLS.
pub(crate) async fn connect(
    port: u16,
    login: &str,
    ca_file: Option<std::path::PathBuf>,
) -> Result<Client, Error> {
    let Some(ca_file) = ca_file else {
        let (client, connection) =
            tokio_postgres::connect(&format!("host=127.0.0.1 port={port} {login}"), NoTls).await?;
        tokio::spawn(connection);
        return Ok(client);
    };
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    socket.write_all(&[0, 0, 0, 8, 4, 210, 22, 47]).await.unwrap();
    assert_eq!(socket.read_u8().await.unwrap(), b'S');
    let mut config = (*ClientTls::load(&Pem::file(ca_file), None).unwrap().config()).clone();
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    let socket = TlsConnector::from(std::sync::Arc::new(config))
        .connect(server_name("127.0.0.1").unwrap(), socket)
        .await
        .unwrap();
    let (client, connection) =
        format!("sslmode=disable {login}").parse::<Config>()?.connect_raw(socket, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

pub(crate) fn code<T>(result: Result<T, Error>) -> String {
    result.map_or_else(
        |error| error.code().map_or(error.to_string(), |it| it.code().to_owned()),
        |_| "ok".to_owned(),
    )
}

/// Returns the first column of each row, or else the SQLSTATE.
pub(crate) async fn ask(client: &Client, query: &str) -> String {
    let first = |message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    };
    match client.simple_query(query).await {
        Ok(messages) => Vec::from_iter(messages.into_iter().filter_map(first)).join(" "),
        failed => code(failed),
    }
}

pub(crate) const ANY_USER: &str = "user=ada dbname=postgres";

#[test]
fn token_logs_in_over_tls_with_the_rights_of_its_roles() {
    let (shell, _node) = Shell::with_secure_node();
    let token = |user| shell.run(&format!("palisade user token {user}")).remove(0);
    shell.run(
        "palisade user add root --role admin; palisade role add shop; palisade user add \
        web --role shop",
    );
    let (root, web, port) = (token("root"), token("web"), shell.port + 900);
    let log_in = |user: &str, token: &str, database: &str| {
        let login = format!("user={user} password={token} dbname={database}");
        let ca_file = shell.file("ca.crt");
        async move { connect(port, &login, Some(ca_file)).await }
    };
    run(async {
        assert_eq!(
            ask(&log_in("root", &root, "postgres").await.unwrap(), "CREATE DATABASE shop").await,
            ""
        );
        assert_eq!(code(connect(port, &format!("user=root password={root}"), None).await), "28000");
        assert_eq!(
            [code(log_in("root", &web, "shop").await), code(log_in("root", "wrong", "shop").await)],
            ["28P01"; 2]
        );
        assert_eq!(code(log_in("web", &web, "shop").await), "42501");
        shell.expect("palisade role grant shop --read --database none", 1, "does not exist");
        shell.run("palisade role grant shop --read --write --database shop");
        assert_eq!(code(log_in("web", &web, "postgres").await), "42501");
        let client = log_in("web", &web, "shop").await.unwrap();
        assert_eq!(
            ask(&client, "CREATE TABLE t (id serial); INSERT INTO t VALUES (DEFAULT) RETURNING id")
                .await,
            "1"
        );
        let of_root = "SELECT calls FROM pg_stat_statements WHERE query = 'CREATE DATABASE shop'";
        assert_eq!(ask(&log_in("root", &root, "shop").await.unwrap(), of_root).await, "1");
        assert_eq!(ask(&client, of_root).await, "");
        assert_eq!(ask(&client, "CREATE DATABASE other").await, "42501");
        assert_eq!(ask(&client, "ALTER DATABASE shop SET search_path = public").await, "");
        assert_eq!(ask(&client, "ALTER DATABASE postgres SET search_path = a").await, "42501");
        assert_eq!(ask(&client, "SELECT pg_database_size('postgres')").await, "42501");
        assert_eq!(ask(&client, "SELECT has_database_privilege('postgres', 'CONNECT')").await, "f");
        assert_eq!(
            ask(&client, "SELECT count(datctype) || '/' || count(*) FROM pg_database").await,
            "1/2"
        );
        shell.run("palisade role revoke shop --write --database shop");
        assert_eq!(
            [ask(&client, "DELETE FROM t").await, ask(&client, "TABLE t").await],
            ["42501", "1"]
        );
    });
}

#[test]
fn port_of_sql_accepts_tls_1_2_and_direct_tls() {
    let (shell, _node) = Shell::with_secure_node();
    shell.run("palisade user add root --role admin");
    let token = shell.run("palisade user token root").remove(0);
    let login = format!("sslmode=disable user=root password={token} dbname=postgres");
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(shell.file("ca.crt")).unwrap()).unwrap();
    let directly = async |port, version, protocols: &[&str]| {
        #[allow(deprecated, reason = "ring has no post-quantum key exchange")]
        let provider = rustls::crypto::ring::default_provider();
        let builder = rustls::ClientConfig::builder_with_provider(provider.into());
        let builder = builder.with_protocol_versions(&[version]).unwrap();
        let mut config = builder.with_root_certificates(roots.clone()).with_no_client_auth();
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        let socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let connector = TlsConnector::from(std::sync::Arc::new(config));
        let Ok(socket) = connector.connect(server_name("127.0.0.1").unwrap(), socket).await else {
            return "no handshake".to_owned();
        };
        code(login.parse::<Config>().unwrap().connect_raw(socket, NoTls).await)
    };
    run(async {
        let sql_port = shell.port + 900;
        assert_eq!(directly(sql_port, &TLS12, &["postgresql"]).await, "ok");
        assert_eq!(directly(sql_port, &TLS13, &["postgresql"]).await, "ok");
        assert_eq!(directly(sql_port, &TLS13, &["http/1.1"]).await, "no handshake");
        assert_ne!(directly(sql_port, &TLS13, &[]).await, "ok");
        assert_eq!(directly(shell.port, &TLS12, &[]).await, "no handshake");
    });
}

#[test]
fn backup_of_a_cluster_restores_its_tables_into_a_directory() {
    let shell = Shell::new();
    let port = |line: serde_json::Value| {
        line["sql"].as_str().unwrap().rsplit_once(':').unwrap().1.parse().unwrap()
    };
    let mut dev =
        Job::start(&mut shell.command(&format!("exec palisade dev --json --port {}", shell.port)));
    run(async {
        let client = connect(port(dev.first_line()), ANY_USER, None).await.unwrap();
        ask(
            &client,
            "CREATE TABLE t (id serial PRIMARY KEY, v text UNIQUE); INSERT INTO t (v) VALUES ('a')",
        )
        .await;
        let children = "CREATE TYPE mood AS ENUM ('ok');
            CREATE TABLE u (t int REFERENCES t ON DELETE CASCADE, m mood, j jsonb);
            CREATE UNIQUE INDEX ON u ((j ->> 0)) WHERE m = 'ok';
            INSERT INTO u VALUES (1, 'ok', '[1]'); SELECT pg_try_advisory_lock(1)";
        assert_eq!(ask(&client, children).await, "t");
        assert_eq!(
            shell.run(
                "palisade scan; palisade backup create copy >&2; palisade backup \
            restore copy --connect file:db >&2"
            ),
            [""; 0]
        );
        let mut server = Job::start(
            &mut shell.command("exec palisade sql --json --listen 127.0.0.1:0 --connect file:db"),
        );
        let client = connect(port(server.first_line()), ANY_USER, None).await.unwrap();
        assert_eq!(
            ask(&client, "INSERT INTO t (v) VALUES ('b'); SELECT id FROM t WHERE v IN ('a', 'b')")
                .await,
            "1 2"
        );
        assert_eq!(ask(&client, "INSERT INTO u VALUES (2, 'ok', '[1, 2]')").await, "23505");
        assert_eq!(ask(&client, "DELETE FROM t; SELECT count(*) FROM u").await, "0");
        assert_eq!(ask(&client, "SELECT 1 FROM pg_advisory_lock(1)").await, "1");
        server.stop(Signal::INT);
    });
    shell.expect("palisade sql --listen 0.0.0.0:0", 2, "loopback");
    dev.stop(Signal::INT);
}

/// Starts three nodes that serve SQL, and returns their ports.
pub(crate) async fn start_cluster() -> (Cluster, palisade::Client, [u16; 3]) {
    let (mut cluster, first_port) =
        (Cluster::prepare(support::options()).unwrap(), free_ports(3).unwrap());
    for node in 0..3 {
        let address = Host::LOOPBACK.with_port(first_port + node);
        cluster.change_config(node, |it| {
            it.sql = Some(SqlConfig::new(address));
        });
        cluster.start_node(node).unwrap();
    }
    let admin = cluster.wait_until_serving().await.unwrap().with_timeout(Duration::from_secs(60));
    (cluster, admin, [0, 1, 2].map(|node| first_port + node))
}

#[test]
fn statements_without_a_quorum_time_out_and_their_connection_recovers() {
    run(async {
        let (mut cluster, _, ports) = start_cluster().await;
        let client = connect(ports[0], ANY_USER, None).await.unwrap();
        ask(&client, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)").await;
        ask(&client, "SET statement_timeout = 300").await;
        (1..3).for_each(|node| cluster.kill(node).unwrap());
        // A commit is never interrupted. It outlasts the lease of a leader.
        let inserted = ask(&client, "INSERT INTO t VALUES (2)").await;
        assert!(["40003", "57014"].contains(&&*inserted), "{inserted}");
        assert_eq!(
            [ask(&client, "TABLE t").await, ask(&client, "DELETE FROM t").await],
            ["57014"; 2]
        );
        assert_eq!(code(client.prepare("TABLE t").await), "57014");
        assert_eq!(ask(&client, "RESET statement_timeout; SELECT 1").await, "1");
        (1..3).for_each(|node| cluster.start_node(node).unwrap());
        let rows = ask(&client, "TABLE t").await;
        assert!(rows == "1" || rows == "1 2" && inserted == "40003", "{rows}");
    });
}

/// Clients that append to lists, and read them by the primary key or by another index.
struct Lists {
    owner: Client,
    ports: Vec<u16>,
    start: Instant,
    history: RefCell<Vec<Transaction>>,
    elements: Cell<u64>,
    is_over: Cell<bool>,
}

impl Lists {
    const STATEMENTS: [&str; 3] = [
        "INSERT INTO lists VALUES ($1, $1, $2, ARRAY[$2::int8])
         ON CONFLICT (k) DO UPDATE SET last = $2, list = lists.list || $2",
        "SELECT list FROM lists WHERE k = $1",
        "SELECT list FROM lists WHERE twin = $1",
    ];

    async fn create(ports: &[u16]) -> Self {
        let owner = connect(ports[0], ANY_USER, None).await.unwrap();
        let table = "CREATE TABLE lists (k int PRIMARY KEY, twin int, last int8, list int8[])";
        assert_eq!(ask(&owner, table).await, "");
        let (history, elements, is_over) = Default::default();
        Self { owner, ports: ports.to_vec(), start: Instant::now(), history, elements, is_over }
    }

    /// Runs the clients until `faults` ends.
    async fn run_beside(&self, faults: impl Future<Output = ()>) {
        let work = async |process: u32| {
            let mut random = fastrand::Rng::with_seed(process.into());
            while self.work(process, &mut random).await.is_err() {
                pause(Duration::from_millis(20)).await;
            }
        };
        tokio::join!(join_all((0..6).map(work)), async {
            faults.await;
            self.is_over.set(true);
        });
    }

    /// Fails if its node is dead.
    async fn work(&self, process: u32, random: &mut fastrand::Rng) -> Result<(), Error> {
        let client = connect(*random.choice(&self.ports).unwrap(), ANY_USER, None).await?;
        let statements = try_join_all(Self::STATEMENTS.map(|it| client.prepare(it))).await?;
        let now_ns = || self.start.elapsed().as_nanos() as u64;
        while !self.is_over.get() {
            let mut steps = Vec::from_iter((0..random.u8(1..4)).map(|_| self.step(random)));
            let (start_ns, read) = (now_ns(), &statements[random.usize(1..3)]);
            let outcome = match &*code(transact(&client, &mut steps, &statements[0], read).await) {
                "ok" => Completion::Ok,
                "40001" => Completion::Fail,
                other if other.len() > 5 || other == "40003" => Completion::Info,
                other => panic!("{other}"),
            };
            let end_ns = now_ns();
            self.history.borrow_mut().push(Transaction {
                process,
                start_ns,
                end_ns,
                steps,
                outcome,
            });
            if outcome != Completion::Ok {
                client.batch_execute("ROLLBACK").await?;
            }
        }
        Ok(())
    }

    fn step(&self, random: &mut fastrand::Rng) -> Step {
        let element = self.elements.replace(self.elements.get() + 1);
        let key = random.u32(..8) + element as u32 / 50;
        if random.bool() {
            Step::Append { key, element }
        } else {
            Step::Read { key, list: Vec::new() }
        }
    }

    async fn progress(&self) {
        let goal = self.history.borrow().len() + 100;
        while self.history.borrow().len() < goal {
            pause(Duration::from_millis(5)).await;
        }
    }

    async fn rebuild_indexes(&self) {
        let create = "CREATE UNIQUE INDEX a ON lists (twin); CREATE INDEX b ON lists (last)";
        for ddl in ["DROP INDEX IF EXISTS a, b", create] {
            self.progress().await;
            assert_eq!(ask(&self.owner, ddl).await, "");
        }
    }
}

async fn transact(
    client: &Client,
    steps: &mut [Step],
    append: &Statement,
    read: &Statement,
) -> Result<(), Error> {
    let is_lone = steps.len() == 1;
    if !is_lone {
        client.batch_execute("BEGIN").await?;
    }
    for step in steps {
        match step {
            Step::Append { key, element } => {
                client.execute(append, &[&(*key as i32), &(*element as i64)]).await?;
            }
            Step::Read { key, list } => {
                let row = client.query_opt(read, &[&(*key as i32)]).await?;
                let elements = row.into_iter().flat_map(|it| it.get::<_, Vec<i64>>(0));
                *list = elements.map(|it| it as u64).collect();
            }
        }
    }
    if is_lone { Ok(()) } else { client.batch_execute("COMMIT").await }
}

/// Splits the keys of SQL in three places, and changes the mode of their second half.
pub(crate) async fn split_and_switch(admin: &palisade::Client, round: u16) {
    let rows = admin.scan(Prefix(SQL_PREFIX)).all().await.unwrap();
    let keys = [2, 4, 6].map(|it| rows[rows.len() * it / 7].key.clone());
    for key in &keys {
        change_ranges(async || admin.split_range(key.clone()).await).await;
    }
    let mode = [Mode::Chain, Mode::Raft][usize::from(round % 2)];
    change_ranges(async || admin.set_span_mode(keys[1].clone().., mode).await).await;
}

/// Repeats a change whose plans were cancelled, as they are on a machine that is short of time.
async fn change_ranges<T>(change: impl AsyncFn() -> Result<T, palisade_client::ClientError>) {
    for tries_left in (0..10).rev() {
        match change().await {
            Ok(_) => return,
            Err(palisade_client::ClientError::CannotChangeRanges {
                is_retryable: true, ..
            }) if tries_left > 0 => {}
            Err(error) => panic!("{error:?}"),
        }
    }
}

#[test]
fn history_is_strictly_serializable_under_kills_splits_and_ddl() {
    run(async {
        let (mut cluster, admin, ports) = start_cluster().await;
        let lists = Lists::create(&ports).await;
        let faults = async {
            for round in 0..support::setting("PALISADE_ROUNDS", 2) as u16 {
                lists.rebuild_indexes().await;
                split_and_switch(&admin, round).await;
                lists.progress().await;
                cluster.kill(1 + round % 2).unwrap();
                lists.progress().await;
                cluster.start_node(1 + round % 2).unwrap();
                cluster.wait_until_serving().await.unwrap();
            }
        };
        lists.run_beside(faults).await;
        assert!(check_appends(&lists.history.borrow()).unwrap() > 100);
        let rows = async |condition: &str| {
            let query = format!("SELECT k || ':' || last FROM lists WHERE {condition} ORDER BY 1");
            ask(&lists.owner, &query).await
        };
        let all = rows("true").await;
        assert_eq!([rows("twin >= 0").await, rows("last >= 0").await], [&*all; 2]);
    });
}

#[cfg(feature = "planted-faults")]
pub(crate) fn server_with(fault: palisade_sql::Fault) -> u16 {
    use palisade_postgres::{Metrics, Options, Source, serve};

    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let source = Source::Client(palisade::DatabaseBuilder::new().open_memory().unwrap());
    let options = Options::new(source, 2, Metrics::new(&mut Default::default()));
    serve(listener, Options { planted: palisade_base::Planted::new(fault), ..options }).unwrap();
    port
}

#[cfg(feature = "planted-faults")]
#[test]
fn history_shows_each_planted_fault() {
    use palisade_sql::Fault;

    for fault in [Fault::UncheckedGuard, Fault::IgnoredDigest, Fault::WriteWithoutReplay] {
        let port = server_with(fault);
        let is_caught = async || {
            let lists = Lists::create(&[port]).await;
            let ddl = async {
                lists.rebuild_indexes().await;
                lists.progress().await;
            };
            lists.run_beside(ddl).await;
            ask(&lists.owner, "DROP TABLE lists").await;
            check_appends(&lists.history.borrow()).is_err()
        };
        assert!((0..50).any(|_| run(is_caught())), "{fault:?}");
    }
}
