//! A server, and a client that shows each message as text.

use std::{
    io::{BufReader, ErrorKind, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
};

use bytes::Buf;
use palisade::{ClientError, Timestamp};
use palisade_base::Planted;
use palisade_client::{Command, InProcess, routing::ScanSpan};
use palisade_embedded::Database;
use palisade_postgres::{Listener, Metrics, Options, Source, serve};
use palisade_sql::Fault;
use palisade_sync::Submission;
use palisade_wire::{Outcome, ReadKind};

/// Begins a query whose `ORDER BY` leaves ties.
pub(crate) const ANY_ORDER: &str = "/* rowsort */ ";

/// Returns the port of a new server with two threads. Successive connections take turns on them.
pub(crate) fn server() -> u16 {
    server_with(Planted::default()).0
}

/// Also returns the client of its database.
pub(crate) fn server_with(planted: Planted<Fault>) -> (u16, palisade::Client) {
    let client = palisade::DatabaseBuilder::new().open_memory().unwrap();
    (server_of(&client, planted), client)
}

pub(crate) fn server_of(client: &palisade::Client, planted: Planted<Fault>) -> u16 {
    listener_of(client, planted).0
}

pub(crate) fn listener_of(client: &palisade::Client, planted: Planted<Fault>) -> (u16, Listener) {
    // Shows the panics of its threads.
    _ = tracing_subscriber::fmt().with_writer(std::io::stderr).try_init();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, source) = (listener.local_addr().unwrap().port(), Source::Client(client.clone()));
    let options = Options::new(source, 2, Metrics::new(&mut Default::default()));
    (port, serve(listener, Options { planted, ..options }).unwrap())
}

/// Returns a database in memory, and a client whose calls all pass through `handle`.
pub(crate) fn intercepted(
    handle: impl Fn(&Database, Command) -> Result<Outcome, ClientError> + Send + Sync + 'static,
) -> (palisade::Client, Arc<Database>) {
    let state = Arc::default();
    let database = Arc::new(Database::in_memory(&Default::default(), &state).unwrap());
    let proxy = Arc::new(Intercepted { database: database.clone(), handle });
    (palisade::Client::in_process(proxy, state, Default::default()).unwrap(), database)
}

struct Intercepted<F> {
    database: Arc<Database>,
    handle: F,
}

impl<F> std::fmt::Debug for Intercepted<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.database.fmt(f)
    }
}

impl<F> InProcess for Intercepted<F>
where
    F: Fn(&Database, Command) -> Result<Outcome, ClientError> + Send + Sync,
{
    fn get(&self, _: &[u8], _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn page(&self, _: &ScanSpan, _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn keep_versions(&self, at_ts: Timestamp) {
        self.database.keep_versions(at_ts);
    }

    fn call(&self, command: Command) -> Result<Outcome, ClientError> {
        (self.handle)(&self.database, command)
    }

    fn submit(&self, command: Command) -> Submission<Result<Outcome, ClientError>> {
        Submission::ready(self.call(command))
    }

    fn close(&self) -> Result<(), ClientError> {
        self.database.close()
    }
}

pub(crate) struct Wire {
    pub(crate) socket: BufReader<TcpStream>,
    pub(crate) cancel_key: Vec<u8>,
}

pub(crate) fn strings(parts: &[&str]) -> Vec<u8> {
    parts.iter().flat_map(|it| it.bytes().chain([0])).collect()
}

impl Wire {
    pub(crate) fn open(port: u16) -> Self {
        let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_nodelay(true).unwrap();
        // A test that hangs fails instead.
        socket.set_read_timeout(Some(std::time::Duration::from_secs(120))).unwrap();
        Self { socket: BufReader::new(socket), cancel_key: Vec::new() }
    }

    pub(crate) fn connect(port: u16, database: &str) -> Self {
        let mut wire = Self::open(port);
        wire.send(
            b"",
            &[
                &[0, 3, 0, 0],
                &strings(&["user", "postgres", "database", database, "TimeZone", "UTC", ""])[..],
            ]
            .concat(),
        );
        assert_eq!(wire.until_ready(), [""; 0]);
        wire
    }

    /// Connects to a new, empty database with this name.
    pub(crate) fn fresh(port: u16, database: &str) -> Self {
        let mut first = Self::connect(port, "postgres");
        first.ask(&format!("DROP DATABASE IF EXISTS {database}"));
        assert_eq!(
            first.ask(&format!(
                "CREATE DATABASE {database} TEMPLATE template0 LOCALE 'C.UTF-8' ENCODING 'UTF8'"
            )),
            "CREATE DATABASE"
        );
        Self::connect(port, database)
    }

    pub(crate) fn send(&mut self, tag: &[u8], body: &[u8]) {
        _ = self
            .socket
            .get_mut()
            .write_all(&[tag, &(body.len() as u32 + 4).to_be_bytes(), body].concat());
    }

    /// Returns the tag and the body of the next message, or `None` at the end of the connection.
    pub(crate) fn receive_bytes(&mut self) -> Option<(u8, Vec<u8>)> {
        let mut head = [0; 5];
        if let Err(error) = self.socket.read_exact(&mut head) {
            // The answer may still come, and would be taken for that of the next statement.
            assert_ne!(error.kind(), ErrorKind::WouldBlock, "the server has not answered in time");
            return None;
        }
        let mut body = vec![0; (&head[1..]).get_u32() as usize - 4];
        self.socket.read_exact(&mut body).ok()?;
        Some((head[0], body))
    }

    /// Returns the tag and the text of the next message, or `None` at the end of the connection.
    pub(crate) fn receive(&mut self) -> Option<(u8, String)> {
        let (tag, body) = self.receive_bytes()?;
        let (mut rest, text) =
            (&body[..], |bytes: &[u8]| String::from_utf8_lossy(bytes).replace('\n', "\\n"));
        let shown = match tag {
            b'T' => Vec::from_iter((0..rest.get_u16()).map(|_| {
                let name =
                    text(rest.split_off(..rest.iter().position(|it| *it == 0).unwrap()).unwrap());
                let mut fields = &rest.split_off(..19).unwrap()[7..];
                match (fields.get_u32(), fields.get_i16(), fields.get_i32()) {
                    // Each server has its own ids for the types of users.
                    (16_384.., ..) => format!("{name}:user"),
                    (oid, _, -1) => format!("{name}:{oid}"),
                    (oid, _, modifier) => format!("{name}:{oid}({modifier})"),
                }
            }))
            .join(" "),
            b'D' => Vec::from_iter((0..rest.get_u16()).map(|_| {
                usize::try_from(rest.get_i32())
                    .map_or("NULL".to_owned(), |length| text(rest.split_off(..length).unwrap()))
            }))
            .join("|"),
            b'E' => text(&body.split(|it| *it == 0).find(|it| it.starts_with(b"C")).unwrap()[1..]),
            b'C' => text(&body[..body.len() - 1]),
            b'd' => text(&body),
            b'K' => {
                self.cancel_key = body;
                String::new()
            }
            tag => char::from(tag).to_string(),
        };
        Some((tag, shown))
    }

    pub(crate) fn messages(&mut self) -> Vec<(u8, String)> {
        std::iter::from_fn(|| self.receive())
            .take_while(|it| it.0 != b'Z')
            .filter(|it| !b"RKSN".contains(&it.0))
            .collect()
    }

    pub(crate) fn until_ready(&mut self) -> Vec<String> {
        self.messages().into_iter().map(|it| it.1).collect()
    }

    pub(crate) fn begin(&mut self, query: &str) {
        self.send(b"Q", &strings(&[query]));
    }

    /// Returns the rows of an answer, or else its tag or its SQLSTATE.
    pub(crate) fn end(&mut self) -> String {
        let messages = self.messages();
        let has_rows = messages.iter().any(|it| it.0 == b'T') && messages.last().unwrap().0 != b'E';
        let shown = if has_rows {
            Vec::from_iter(messages.iter().filter(|it| it.0 == b'D').map(|it| &*it.1))
        } else {
            vec![messages.last().map_or("nothing", |it| &it.1)]
        };
        shown.join(" ")
    }

    pub(crate) fn ask(&mut self, query: &str) -> String {
        self.begin(query);
        self.end()
    }

    /// Returns all of an answer that must equal PostgreSQL's. Sorts the rows unless the query does.
    pub(crate) fn answer(&mut self, query: &str) -> String {
        let (query, data) = query.split_once(" <<< ").unwrap_or((query, ""));
        self.begin(query);
        if !data.is_empty() {
            self.send(b"d", data.replace('↵', "\n").as_bytes());
            self.send(b"c", b"");
        }
        let mut messages = self.messages();
        if let Some((b'E', code)) = messages.last() {
            return code.clone();
        }
        if query.starts_with(ANY_ORDER) || !query.to_lowercase().contains("order by") {
            messages.chunk_by_mut(|a, b| a.0 == b.0).for_each(<[_]>::sort);
        }
        Vec::from_iter(messages.into_iter().map(|it| it.1)).join(" ; ")
    }
}
