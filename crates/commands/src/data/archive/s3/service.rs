//! Sends signed requests to a bucket, and repeats those that may succeed later.

use std::{
    io,
    ops::Range,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Args;
use md5::{Digest, Md5};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use ureq::{
    Agent, Proxy,
    http::{Method, Request, Response, request::Builder},
};

use super::{
    credentials::Provider,
    environment::variable,
    reply::{Failed, ServiceError, with_retries},
};
use crate::http_client;

/// One request moves so much, or more for an object that would have too many parts.
pub(super) const PART_BYTES: u64 = 8 << 20;

const TIMEOUT: Duration = Duration::from_mins(5);
const SIGNATURE_LIFETIME: Duration = Duration::from_mins(15);

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct S3Options {
    /// If S3 has no other credentials, ask the metadata service of this instance of EC2
    #[arg(long)]
    instance_role: bool,
}

pub(super) struct Service {
    /// The bucket as a part of the path, and as one of the host's name if it can be that.
    in_path: Bucket,
    in_host: Option<Bucket>,
    prefers_host: AtomicBool,
    credentials: Provider,
    agent: Agent,
}

/// The part of a request that all its tries share.
#[derive(Default)]
pub(super) struct Call<'a> {
    body: &'a [u8],
    md5: Option<String>,
    range: Option<Range<u64>>,
}

/// Builds a try of a request with the present address and credentials.
type Sign<'a> = dyn Fn(&Call<'_>, &Bucket, Option<&Credentials>) -> Builder + 'a;

impl<'a> Call<'a> {
    pub(super) fn with_body(body: &'a [u8]) -> Self {
        Self { body, ..Self::default() }
    }

    pub(super) fn for_upload(body: &'a [u8]) -> Self {
        Self { md5: Some(BASE64_STANDARD.encode(Md5::digest(body))), ..Self::with_body(body) }
    }

    pub(super) fn for_range(range: Range<u64>) -> Self {
        Self { range: Some(range), ..Self::default() }
    }

    pub(super) fn sign<'b, A: S3Action<'b>>(&self, mut action: A) -> Builder {
        let mut request = Request::builder().method(A::METHOD.to_str());
        if let Some(md5) = &self.md5 {
            action.headers_mut().insert("content-md5", md5.clone());
            request = request.header("content-md5", md5);
        }
        if let Some(Range { start, end }) = self.range {
            request = request.header("range", format!("bytes={start}-{}", end - 1));
        }
        request.uri(action.sign(SIGNATURE_LIFETIME).as_str())
    }
}

impl Service {
    pub(super) fn from_env(name: &str, options: S3Options) -> Result<Self, String> {
        let authorities = authorities()?;
        let credentials = Provider::find(&authorities, options.instance_role)?;
        let region = credentials.region().to_owned();
        let endpoint = variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        // The certificate of AWS does not cover a name with dots.
        let prefers_host = variable(&["AWS_VIRTUAL_HOSTED_STYLE_REQUEST"])
            .map_or(endpoint.is_none() && !name.contains('.'), |value| value == "true");
        let endpoint = endpoint.unwrap_or(format!("https://s3.{region}.amazonaws.com"));
        let bucket = |style| {
            Bucket::new(endpoint.parse().ok()?, style, name.to_owned(), region.clone()).ok()
        };
        Ok(Self {
            in_path: bucket(UrlStyle::Path)
                .ok_or(format!("{endpoint:?} is no URL of a server with the bucket {name:?}"))?,
            in_host: bucket(UrlStyle::VirtualHost),
            prefers_host: prefers_host.into(),
            credentials,
            agent: http_client::agent(&authorities, Proxy::try_from_env(), TIMEOUT),
        })
    }

    pub(super) fn bucket(&self) -> &Bucket {
        let in_host = self.in_host.as_ref().filter(|_| self.prefers_host.load(Ordering::Relaxed));
        in_host.unwrap_or(&self.in_path)
    }

    pub(super) fn text(
        &self,
        call: &Call<'_>,
        sign: impl Fn(&Call<'_>, &Bucket, Option<&Credentials>) -> Builder,
    ) -> io::Result<String> {
        String::from_utf8(self.send(call, sign)?.into_body()).map_err(io::Error::other)
    }

    pub(super) fn send(
        &self,
        call: &Call<'_>,
        sign: impl Fn(&Call<'_>, &Bucket, Option<&Credentials>) -> Builder,
    ) -> io::Result<Response<Vec<u8>>> {
        with_retries(|| self.attempt(call, &sign)).map_err(io::Error::other)
    }

    fn attempt(&self, call: &Call<'_>, sign: &Sign<'_>) -> Result<Response<Vec<u8>>, Failed> {
        let (bucket, credentials) = (self.bucket(), self.credentials.get()?);
        let request = sign(call, bucket, Some(&credentials));
        let is_post = request.method_ref() == Some(&Method::POST);
        let passing =
            |cause| Failed { cause: format!("{}: {cause}", bucket.base_url()), may_pass: true };
        let reply =
            self.exchange(request, call.body).map_err(|error| passing(error.to_string()))?;
        // The completion of an upload may fail after its status was sent.
        let has_late_error = is_post && String::from_utf8_lossy(reply.body()).contains("<Error>");
        if !reply.status().is_success() || has_late_error {
            let error = ServiceError::new(reply.status(), reply.body());
            return Err(self.adapt_to(&error, bucket, &credentials));
        }
        match &call.range {
            Some(range) if reply.body().len() as u64 != range.end - range.start => {
                Err(passing(format!("{} bytes have arrived for {range:?}", reply.body().len())))
            }
            _ => Ok(reply),
        }
    }

    /// Changes the address or the credentials of later tries, if an error asks for that.
    fn adapt_to(&self, error: &ServiceError, bucket: &Bucket, credentials: &Credentials) -> Failed {
        let mut failed = Failed { cause: error.to_string(), may_pass: error.may_pass() };
        if error.wants_bucket_in_host() {
            self.prefers_host.store(true, Ordering::Relaxed);
            failed.may_pass = self.bucket().base_url() != bucket.base_url();
        } else if error.refuses_credentials() {
            failed.may_pass = self.credentials.replace(credentials);
            failed.cause += &format!(" The credentials are from {}", self.credentials.source());
        }
        failed
    }

    fn exchange(&self, request: Builder, body: &[u8]) -> Result<Response<Vec<u8>>, ureq::Error> {
        let reply = match request.method_ref() {
            Some(&Method::PUT | &Method::POST) => self.agent.run(request.body(body)?),
            _ => self.agent.run(request.body(())?),
        };
        let (head, mut body) = reply?.into_parts();
        Ok(Response::from_parts(head, body.with_config().limit(2 * PART_BYTES).read_to_vec()?))
    }
}

/// Returns those of the system, and those in `AWS_CA_BUNDLE`.
fn authorities() -> Result<Vec<CertificateDer<'static>>, String> {
    let mut authorities = rustls_native_certs::load_native_certs().certs;
    if let Some(path) = variable(&["AWS_CA_BUNDLE"]) {
        let own =
            CertificateDer::pem_file_iter(&path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        match own.map_err(|error| format!("cannot read AWS_CA_BUNDLE, {path:?}: {error}"))? {
            own if own.is_empty() => {
                return Err(format!("AWS_CA_BUNDLE, {path:?}, has no certificate"));
            }
            own => authorities.extend(own),
        }
    }
    Ok(authorities)
}
