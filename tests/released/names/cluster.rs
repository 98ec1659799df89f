//! Asks a running cluster of any release for its names: JSON fields, HTTP routes and metrics.

use std::{
    fs,
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
};

use super::{
    program::{Names, Program, fields},
    script::{self, CREDENTIALS},
};
use crate::{
    node_process::{NodeProcess, Ports},
    sql::login::log_in,
};

const NODES: u16 = 3;

/// The routes to try. A program does not list its own.
const ROUTES: [&str; 6] =
    ["/", "/cluster.json", "/healthz", "/history.json", "/metrics", "/readyz"];

/// Labels whose values are data.
const DATA_LABELS: [&str; 9] =
    ["code", "executor", "feed", "node", "peer", "port", "reason", "shard", "version"];

/// Three nodes.
pub(crate) struct Cluster<'a> {
    program: &'a Program,
    ports: Ports,
    processes: Vec<NodeProcess>,
    /// True from `9781076` on. Such a program also has the commands of a script.
    has_tls: bool,
    /// True from `cede5b48` on.
    has_sql: bool,
    looks: u32,
}

impl<'a> Cluster<'a> {
    /// Starts the nodes from the configuration file of node 0, which must list all three.
    pub(crate) fn start(program: &'a Program, config: &str) -> Self {
        let ports = Ports::reserve(NODES);
        let has_tls = config.contains("\n[tls]\n");
        if has_tls {
            script::create_credentials(program);
        }
        let start = |node| {
            let dir = program.dir.path().join(format!("node-{node}"));
            fs::create_dir(&dir).unwrap();
            let key = format!("palisade-encryption-key-{}", "07".repeat(32));
            fs::write(dir.join("encryption-key"), key).unwrap();
            let config = config.replacen("\nnode = 0\n", &format!("\nnode = {node}\n"), 1);
            fs::write(dir.join("node.toml"), config).unwrap();
            NodeProcess::start(&program.path, &dir.join("node.toml"), ports)
        };
        let (processes, has_sql) = ((0..NODES).map(start).collect(), config.contains("\n[sql]\n"));
        Self { program, ports, processes, has_tls, has_sql, looks: 0 }
    }

    /// Returns the names that the cluster shows at present. Some show only once it serves.
    pub(crate) fn names(&mut self) -> Names {
        self.processes.iter_mut().for_each(NodeProcess::assert_running);
        let address = self.ports.client_address(0);
        let connect =
            format!("--connect {address} {}", if self.has_tls { CREDENTIALS } else { "" });
        let run = |command: &str| self.program.run(&format!("{command} {connect}")).stdout;
        // These add a decision, the origin of a generation, and a rejection.
        run("range set-mode 1 chain");
        run(&format!("node zone 0 {}", "too-long".repeat(10)));
        let mut names = fields("status", &run("status --json"));
        names.extend(fields("range-list", &run("range list --json")));
        if self.has_sql {
            run("user add sql --role admin");
            self.use_sql(String::from_utf8_lossy(&run("user token sql")).trim());
        }
        if self.has_tls {
            self.looks += 1;
            let script = if self.has_sql { script::OF_CEDE5B48 } else { script::OF_9781076 };
            names.extend(script::output_fields(script, self.program, address, self.looks));
        }
        for node in 0..NODES {
            names.extend(ROUTES.iter().flat_map(|route| self.route_names(node, route)));
        }
        names
    }

    /// Runs some statements and one that fails, because a metric shows only what has
    /// happened. Does nothing while the cluster does not serve.
    fn use_sql(&self, token: &str) {
        const STATEMENTS: &str = "
            CREATE TABLE IF NOT EXISTS t (key text, value text); INSERT INTO t VALUES ('k', 'v');
            UPDATE t SET value = 'w'; DELETE FROM t WHERE key = ''; SELECT * FROM t";
        if token.is_empty() {
            return;
        }
        let ca_file = self.program.dir.path().join("authority/ca.crt");
        let login = format!("user=sql password={token} dbname=postgres");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            if let Ok(client) = log_in(self.ports.sql_address(0), &ca_file, &login).await {
                let _ = client.batch_execute(STATEMENTS).await;
                let _ = client.batch_execute("SELECT 1 / 0").await;
            }
        });
    }

    fn route_names(&self, node: u16, route: &str) -> Names {
        let response = get(self.ports.http_address(node), route).unwrap_or_default();
        let Some((head, body)) = response.split_once("\r\n\r\n") else { return Names::new() };
        if !head.starts_with("HTTP/1.1 200") {
            return Names::new();
        }
        let mut names = match route {
            "/metrics" => body.lines().flat_map(metric_names).collect(),
            _ => fields(route, body.as_bytes()),
        };
        let media_type = head.lines().find_map(|line| line.strip_prefix("content-type: ")).unwrap();
        names.insert(format!("route {route} {}", media_type.split(';').next().unwrap()));
        names
    }
}

fn get(address: SocketAddr, route: &str) -> io::Result<String> {
    let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
    write!(stream, "GET {route} HTTP/1.1\r\nHost: {address}\r\n\r\n")?;
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Returns the type of a metric, or the name of a sample and each of its labels.
fn metric_names(line: &str) -> Vec<String> {
    if let Some(comment) = line.strip_prefix("# ") {
        return Vec::from_iter(comment.strip_prefix("TYPE ").map(|it| format!("metric {it}")));
    }
    let mut parts = line.split(' ').next().unwrap().trim_end_matches('}').split(['{', ',']);
    let name = format!("metric {}", parts.next().unwrap());
    let labels = parts.map(|label| match label.split_once('=') {
        Some((label, _)) if DATA_LABELS.contains(&label) => format!("{name}{{{label}}}"),
        _ => format!("{name}{{{label}}}"),
    });
    labels.chain([name.clone()]).collect()
}
