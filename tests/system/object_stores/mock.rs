//! A server on loopback that stores objects like S3, and lets a test answer any request itself.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpListener,
    sync::Arc,
    thread,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

/// The replies have the namespace and the further elements of Google Cloud Storage.
const PROLOG: &str = "<?xml version='1.0' encoding='UTF-8'?>";
const NAMESPACE: &str = "xmlns='http://doc.s3.amazonaws.com/2006-03-01'";

pub(super) struct Request {
    pub(super) method: String,
    pub(super) path: String,
    query: String,
    headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

pub(super) struct Reply {
    status: u16,
    body: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Bucket {
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    parts: BTreeMap<u32, Vec<u8>>,
}

pub(super) struct Mock {
    pub(super) port: u16,
    pub(super) bucket: Arc<Mutex<Bucket>>,
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// Returns a parameter of the query, in which only slashes are escaped.
    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        let mut pairs =
            self.query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.find(|(found, _)| *found == name).map(|(_, value)| value.replace("%2F", "/"))
    }

    fn read(stream: &mut impl BufRead) -> io::Result<Self> {
        let mut lines = stream.by_ref().lines();
        let first = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
        let [method, target] = [0, 1].map(|at| first.split(' ').nth(at).unwrap().to_owned());
        let mut headers = BTreeMap::new();
        while let Some((name, value)) =
            lines.next().transpose()?.unwrap_or_default().split_once(": ")
        {
            headers.insert(name.to_ascii_lowercase(), value.to_owned());
        }
        let mut body = vec![0; headers.get("content-length").map_or(0, |it| it.parse().unwrap())];
        stream.read_exact(&mut body)?;
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        // A request to a proxy has a whole URL.
        let path = path.trim_start_matches("http://").trim_start_matches(|it| it != '/');
        Ok(Self { method, path: path.to_owned(), query: query.to_owned(), headers, body })
    }
}

impl Reply {
    pub(super) fn ok(body: impl Into<Vec<u8>>) -> Self {
        Self { status: 200, body: body.into() }
    }

    pub(super) fn error(status: u16, code: &str) -> Self {
        let body = format!("{PROLOG}<Error><Code>{code}</Code><Message>No.</Message></Error>");
        Self { status, body: body.into() }
    }

    fn xml(root: &str, content: &str) -> Self {
        Self::ok(format!("{PROLOG}<{root} {NAMESPACE}>{content}</{root}>"))
    }
}

impl Bucket {
    fn answer(&mut self, request: Request) -> Reply {
        let key = request.path.trim_start_matches("/bucket").trim_start_matches('/').to_owned();
        match (&*request.method, request.parameter("uploadId")) {
            ("GET", _) if key.is_empty() => self.list(&request.parameter("prefix").unwrap()),
            ("GET", _) => {
                let (first, last) =
                    request.header("range")["bytes=".len()..].split_once('-').unwrap();
                Reply::ok(&self.objects[&key][first.parse().unwrap()..=last.parse().unwrap()])
            }
            // A bucket with Object Lock demands a checksum.
            ("PUT", _) if request.header("content-md5").is_empty() => {
                Reply::error(400, "InvalidRequest")
            }
            ("PUT", _)
                if request.header("content-md5")
                    != BASE64_STANDARD.encode(Md5::digest(&request.body)) =>
            {
                Reply::error(400, "BadDigest")
            }
            ("PUT", _) => {
                match request.parameter("partNumber") {
                    Some(number) => self.parts.insert(number.parse().unwrap(), request.body),
                    None => self.objects.insert(key, request.body),
                };
                Reply::ok("")
            }
            ("POST", None) => Reply::xml("InitiateMultipartUploadResult", "<UploadId>7</UploadId>"),
            ("POST", Some(_)) => {
                self.objects.insert(
                    key,
                    Vec::from_iter(std::mem::take(&mut self.parts).into_values()).concat(),
                );
                Reply::xml("CompleteMultipartUploadResult", "")
            }
            _ => {
                self.objects.remove(&key);
                Reply::ok("")
            }
        }
    }

    fn list(&self, prefix: &str) -> Reply {
        let mut content = "<Name>bucket</Name><IsTruncated>false</IsTruncated>".to_owned();
        for (key, bytes) in self.objects.iter().filter(|(key, _)| key.starts_with(prefix)) {
            let size = bytes.len();
            content += &format!(
                "<Contents><Key>{key}</Key><Generation>1</Generation><Size>{size}</Size></Contents>"
            );
        }
        Reply::xml("ListBucketResult", &content)
    }
}

impl Mock {
    /// `intercept` may change a request, or answer it. The server is also a proxy for any host.
    pub(super) fn start(
        tls: Option<Arc<ServerConfig>>,
        mut intercept: impl FnMut(&mut Request) -> Option<Reply> + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self { port: listener.local_addr().unwrap().port(), bucket: Arc::default() };
        let bucket = mock.bucket.clone();
        thread::spawn(move || {
            let mut answer = |mut request| {
                intercept(&mut request).unwrap_or_else(|| bucket.lock().answer(request))
            };
            for socket in listener.incoming().flatten() {
                _ = match &tls {
                    Some(tls) => serve(
                        StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), socket),
                        &mut answer,
                    ),
                    None => serve(socket, &mut answer),
                };
            }
        });
        mock
    }
}

/// Answers one request.
fn serve(stream: impl Read + Write, answer: &mut dyn FnMut(Request) -> Reply) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let request = Request::read(&mut stream)?;
    let Reply { status, body } = answer(request);
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} X\r\netag: \"1\"\r\nconnection: close\r\n\
         content-length: {length}\r\n\r\n"
    );
    stream.get_mut().write_all(&[head.as_bytes(), &body].concat())?;
    stream.get_mut().flush()
}
