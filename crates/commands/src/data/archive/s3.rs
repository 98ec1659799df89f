//! The objects below a prefix of a bucket. `rusty-s3` signs the requests, and parses the replies.

use std::{
    env,
    io::{self, Read, Write},
    thread,
    time::Duration,
};

use rusty_s3::{
    Bucket, Credentials, S3Action, UrlStyle,
    actions::{CreateMultipartUpload, ListObjectsV2},
};
use ureq::{
    Agent, Proxy,
    http::{Request, Response},
};

use crate::http_client;

/// One request moves so much, or more for an object that would have too many parts.
const PART_BYTES: u64 = 8 << 20;
const MAX_PARTS: u64 = 10_000;

const TIMEOUT: Duration = Duration::from_mins(5);
const SIGNATURE_LIFETIME: Duration = Duration::from_mins(15);

/// The pause before each repetition of a request.
const PAUSES_MS: [u64; 6] = [50, 200, 500, 1000, 3000, 10_000];

pub(super) struct S3 {
    bucket: Bucket,
    /// Empty, or ends with a slash.
    prefix: String,
    credentials: Credentials,
    agent: Agent,
}

impl S3 {
    /// Takes `BUCKET/PREFIX`, and the variables that the tools of AWS read.
    pub(super) fn from_env(path: &str) -> Result<Self, String> {
        let first_of = |names: [&str; 2]| names.iter().flat_map(env::var).find(|it| !it.is_empty());
        let mut parts = path.split('/').filter(|it| !it.is_empty());
        if parts.clone().any(|it| it == "." || it == "..") {
            return Err("a prefix in S3 can't have . or .. as a part".to_owned());
        }
        let name = parts.next().ok_or("name a bucket, as in s3://BUCKET/PREFIX")?;
        let credentials = Credentials::from_env()
            .ok_or("S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")?;
        let region = first_of(["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or("us-east-1".into());
        let endpoint = first_of(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        let style = if endpoint.is_some() || name.contains('.') {
            UrlStyle::Path
        } else {
            UrlStyle::VirtualHost
        };
        let endpoint = endpoint.unwrap_or(format!("https://s3.{region}.amazonaws.com"));
        let bucket = endpoint
            .parse()
            .ok()
            .and_then(|url| Bucket::new(url, style, name.to_owned(), region).ok());
        Ok(Self {
            bucket: bucket
                .ok_or(format!("{endpoint:?} is no URL of a server with the bucket {name:?}"))?,
            prefix: parts.flat_map(|it| [it, "/"]).collect(),
            credentials,
            agent: http_client::agent(
                &rustls_native_certs::load_native_certs().certs,
                Proxy::try_from_env(),
                TIMEOUT,
            ),
        })
    }

    pub(super) fn list(&self, prefix: &str) -> io::Result<Vec<(String, u64)>> {
        let (mut action, mut objects) =
            (self.bucket.list_objects_v2(Some(&self.credentials)), Vec::new());
        action.with_prefix(self.key(prefix));
        action.with_delimiter("/");
        loop {
            let page = ListObjectsV2::parse_response(&self.text(&action, &[])?)
                .map_err(io::Error::other)?;
            objects.extend(
                page.contents.iter().filter_map(|it| {
                    Some((it.key.strip_prefix(&self.prefix)?.to_owned(), it.size?))
                }),
            );
            match page.next_continuation_token.filter(|it| !it.is_empty()) {
                Some(token) => action.with_continuation_token(token),
                None => return Ok(objects),
            }
        }
    }

    pub(super) fn get(&self, name: &str, bytes: u64, to: &mut impl Write) -> io::Result<()> {
        let key = self.key(name);
        let action = self.bucket.get_object(Some(&self.credentials), &key);
        for begin in (0..bytes).step_by(PART_BYTES as usize) {
            let range = format!("bytes={begin}-{}", bytes.min(begin + PART_BYTES) - 1);
            to.write_all(self.send(&action, Some(&range), &[])?.body())?;
        }
        Ok(())
    }

    pub(super) fn put(&self, name: &str, mut content: impl Read, bytes: u64) -> io::Result<()> {
        let (key, credentials) = (self.key(name), Some(&self.credentials));
        if bytes <= PART_BYTES {
            let body = read_part(&mut content, bytes)?;
            return self.text(&self.bucket.put_object(credentials, &key), &body).map(drop);
        }
        let reply = self.text(&self.bucket.create_multipart_upload(credentials, &key), &[])?;
        let upload = CreateMultipartUpload::parse_response(&reply).map_err(io::Error::other)?;
        let reply = self.upload(&key, upload.upload_id(), content, bytes);
        // A completion may fail with status 200, or succeed in a try whose reply is lost.
        if self.list(name)?.contains(&(name.to_owned(), bytes)) {
            return Ok(());
        }
        _ = self
            .text(&self.bucket.abort_multipart_upload(credentials, &key, upload.upload_id()), &[]);
        Err(io::Error::other(format!("the upload is not listed{}", cause_in(reply?.as_bytes()))))
    }

    fn upload(
        &self,
        key: &str,
        id: &str,
        mut content: impl Read,
        bytes: u64,
    ) -> io::Result<String> {
        let (credentials, mut tags) = (Some(&self.credentials), Vec::new());
        let part_bytes = PART_BYTES.max(bytes.div_ceil(MAX_PARTS));
        for number in 1..=bytes.div_ceil(part_bytes) as u16 {
            let action = self.bucket.upload_part(credentials, key, number, id);
            let reply = self.send(&action, None, &read_part(&mut content, part_bytes)?)?;
            let tag = reply.headers().get("etag").and_then(|it| it.to_str().ok());
            tags.push(tag.ok_or_else(|| io::Error::other("a part has got no ETag"))?.to_owned());
        }
        let action = self.bucket.complete_multipart_upload(
            credentials,
            key,
            id,
            tags.iter().map(String::as_str),
        );
        self.text(&action, action.clone().body().as_bytes())
    }

    pub(super) fn delete(&self, name: &str) -> io::Result<()> {
        self.text(&self.bucket.delete_object(Some(&self.credentials), &self.key(name)), &[])
            .map(drop)
    }

    fn key(&self, name: &str) -> String {
        [&self.prefix, name].concat()
    }

    fn text<'a>(&self, action: &impl S3Action<'a>, body: &[u8]) -> io::Result<String> {
        String::from_utf8(self.send(action, None, body)?.into_body()).map_err(io::Error::other)
    }

    /// Repeats a request after the failures that may pass.
    fn send<'a>(
        &self,
        action: &impl S3Action<'a>,
        range: Option<&str>,
        body: &[u8],
    ) -> io::Result<Response<Vec<u8>>> {
        let mut pauses = PAUSES_MS.into_iter();
        loop {
            let (cause, may_pass) = match self.send_once(action, range, body) {
                Ok(reply) if reply.status().is_success() => return Ok(reply),
                Ok(reply) => (
                    format!("{}{}", reply.status(), cause_in(reply.body())),
                    matches!(reply.status().as_u16(), 408 | 429 | 500..),
                ),
                Err(error) => (format!("{}: {error}", self.bucket.base_url()), true),
            };
            let pause_ms =
                pauses.next().filter(|_| may_pass).ok_or_else(|| io::Error::other(cause))?;
            thread::sleep(Duration::from_millis(pause_ms));
        }
    }

    fn send_once<'a, A: S3Action<'a>>(
        &self,
        action: &A,
        range: Option<&str>,
        body: &[u8],
    ) -> Result<Response<Vec<u8>>, ureq::Error> {
        let request = Request::builder()
            .method(A::METHOD.to_str())
            .uri(action.sign(SIGNATURE_LIFETIME).as_str());
        let request = range.into_iter().fold(request, |it, range| it.header("range", range));
        let reply = match A::METHOD.to_str() {
            "PUT" | "POST" => self.agent.run(request.body(body)?),
            _ => self.agent.run(request.body(())?),
        };
        let (head, mut body) = reply?.into_parts();
        Ok(Response::from_parts(head, body.with_config().limit(2 * PART_BYTES).read_to_vec()?))
    }
}

fn read_part(content: &mut impl Read, bytes: u64) -> io::Result<Vec<u8>> {
    let mut part = Vec::new();
    content.take(bytes).read_to_end(&mut part).map(|_| part)
}

/// Returns the message of an error. The rest of the reply may repeat the credentials.
fn cause_in(reply: &[u8]) -> String {
    let text = String::from_utf8_lossy(reply);
    let message = text.split_once("<Message>").and_then(|it| it.1.split_once('<'));
    message.map(|(message, _)| format!(": {message:?}")).unwrap_or_default()
}
