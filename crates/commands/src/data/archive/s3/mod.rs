//! The objects below a prefix of a bucket. `rusty-s3` signs the requests, and parses the replies.
//!
//! Each upload has the MD5 of its bytes, so the service refuses one that was damaged on its way.
//! Unlike the newer checksums, all services know that one, and Object Lock accepts it.
//!
//! The crate `object_store` has all of this, but brings a second client of HTTP and a second
//! library of cryptography, with 40 crates in all.

mod credentials;
mod environment;
mod profile;
mod reply;
mod service;

use std::io::{self, Read, Write};

use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};

use reply::with_namespace_of_aws;
pub(crate) use service::S3Options;
use service::{Call, PART_BYTES, Service};

const MAX_PARTS: u64 = 10_000;

pub(super) struct S3 {
    service: Service,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl S3 {
    /// Takes `BUCKET/PREFIX`, and the variables and files that the tools of AWS read.
    pub(super) fn from_env(path: &str, options: S3Options) -> Result<Self, String> {
        let mut parts = path.split('/').filter(|part| !part.is_empty());
        if parts.clone().any(|part| part == "." || part == "..") {
            return Err("a prefix in S3 can't have . or .. as a part".to_owned());
        }
        let bucket = parts.next().ok_or("name a bucket, as in s3://BUCKET/PREFIX")?;
        let service = Service::from_env(bucket, options)?;
        Ok(Self { service, prefix: parts.flat_map(|part| [part, "/"]).collect() })
    }

    pub(super) fn list(&self, prefix: &str) -> io::Result<Vec<(String, u64)>> {
        let (prefix, mut token, mut objects) = (self.key(prefix), None::<String>, Vec::new());
        loop {
            let reply = self.service.text(&Call::default(), |call, bucket, credentials| {
                let mut action = bucket.list_objects_v2(credentials);
                action.with_prefix(&prefix);
                action.with_delimiter("/");
                if let Some(token) = &token {
                    action.with_continuation_token(token);
                }
                call.sign(action)
            })?;
            let page = ListObjectsV2::parse_response(&with_namespace_of_aws(&reply))
                .map_err(unreadable)?;
            objects.extend(page.contents.iter().filter_map(|object| {
                Some((object.key.strip_prefix(&self.prefix)?.to_owned(), object.size?))
            }));
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(objects);
            }
        }
    }

    pub(super) fn get(&self, name: &str, bytes: u64, to: &mut impl Write) -> io::Result<()> {
        let key = self.key(name);
        for begin in (0..bytes).step_by(PART_BYTES as usize) {
            let call = Call::for_range(begin..bytes.min(begin + PART_BYTES));
            let reply = self.service.send(&call, |call, bucket, credentials| {
                call.sign(bucket.get_object(credentials, &key))
            })?;
            to.write_all(reply.body())?;
        }
        Ok(())
    }

    pub(super) fn put(&self, name: &str, mut content: impl Read, bytes: u64) -> io::Result<()> {
        let key = self.key(name);
        if bytes <= PART_BYTES {
            let body = read_part(&mut content, bytes)?;
            let reply = self.service.send(&Call::for_upload(&body), |call, bucket, credentials| {
                call.sign(bucket.put_object(credentials, &key))
            });
            return reply.map(drop);
        }
        let reply = self.service.text(&Call::default(), |call, bucket, credentials| {
            call.sign(bucket.create_multipart_upload(credentials, &key))
        })?;
        let upload = CreateMultipartUpload::parse_response(&with_namespace_of_aws(&reply))
            .map_err(unreadable)?;
        let uploaded = self.upload(&key, upload.upload_id(), content, bytes);
        // A completion may succeed in a try whose reply is lost. The next try then fails.
        if self.list(name)?.contains(&(name.to_owned(), bytes)) {
            return Ok(());
        }
        _ = self.service.send(&Call::default(), |call, bucket, credentials| {
            call.sign(bucket.abort_multipart_upload(credentials, &key, upload.upload_id()))
        });
        uploaded?;
        Err(io::Error::other("the service has confirmed the upload, and does not list it"))
    }

    fn upload(&self, key: &str, id: &str, mut content: impl Read, bytes: u64) -> io::Result<()> {
        let (part_bytes, mut tags) = (PART_BYTES.max(bytes.div_ceil(MAX_PARTS)), Vec::new());
        for number in 1..=bytes.div_ceil(part_bytes) as u16 {
            let part = read_part(&mut content, part_bytes)?;
            let reply =
                self.service.send(&Call::for_upload(&part), |call, bucket, credentials| {
                    call.sign(bucket.upload_part(credentials, key, number, id))
                })?;
            let tag = reply.headers().get("etag").and_then(|tag| tag.to_str().ok());
            tags.push(tag.ok_or_else(|| io::Error::other("a part has got no ETag"))?.to_owned());
        }
        let tags = tags.iter().map(String::as_str);
        let completion =
            self.service.bucket().complete_multipart_upload(None, key, id, tags.clone());
        let list = completion.body().map_err(unreadable)?;
        let reply =
            self.service.send(&Call::with_body(list.as_bytes()), |call, bucket, credentials| {
                call.sign(bucket.complete_multipart_upload(credentials, key, id, tags.clone()))
            });
        reply.map(drop)
    }

    pub(super) fn delete(&self, name: &str) -> io::Result<()> {
        let key = self.key(name);
        let reply = self.service.send(&Call::default(), |call, bucket, credentials| {
            call.sign(bucket.delete_object(credentials, &key))
        });
        reply.map(drop)
    }

    fn key(&self, name: &str) -> String {
        [&self.prefix, name].concat()
    }
}

fn read_part(content: &mut impl Read, bytes: u64) -> io::Result<Vec<u8>> {
    let mut part = Vec::new();
    content.take(bytes).read_to_end(&mut part).map(|_| part)
}

fn unreadable(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("the reply is not that of S3: {error}"))
}
