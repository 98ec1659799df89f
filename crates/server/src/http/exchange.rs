//! Reads one request from a stream, and writes its answer.
//!
//! `tests/fuzz` includes this file, so it uses nothing else of this crate.

use std::convert::Infallible;

use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Bytes,
    header::{
        AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue,
        WWW_AUTHENTICATE,
    },
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use palisade_wire::{Token, TokenHash};
use tokio::io::{AsyncRead, AsyncWrite};

/// Limit on the head of a request, in bytes.
const HEAD_BYTES: usize = 16 * 1024;

/// What browsers may load and run: what the page itself contains.
const POLICY: &str = "default-src 'none'; connect-src 'self'; script-src 'unsafe-inline'; \
                      style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'";

/// A `GET` or a `HEAD`.
#[derive(Debug)]
pub(super) struct Question {
    pub(super) path: String,
    /// `None` unless the request has a well-formed bearer token.
    pub(super) token: Option<TokenHash>,
}

/// The answer to a [`Question`].
#[derive(Debug)]
pub(super) struct Answer {
    status: StatusCode,
    media_type: &'static str,
    body: Bytes,
}

impl Answer {
    pub(super) fn ok(media_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self { status: StatusCode::OK, media_type, body: body.into() }
    }

    pub(super) fn text(status: StatusCode, text: &str) -> Self {
        Self { status, ..Self::ok("text/plain; charset=utf-8", format!("{text}\n")) }
    }

    fn into_response(self) -> Response<Full<Bytes>> {
        let mut response = Response::builder()
            .status(self.status)
            .header(CONTENT_TYPE, self.media_type)
            .header(CONTENT_SECURITY_POLICY, POLICY)
            .header(CACHE_CONTROL, "no-store");
        if self.status == StatusCode::UNAUTHORIZED {
            response = response.header(WWW_AUTHENTICATE, "Bearer realm=\"palisade\"");
        }
        response.body(Full::new(self.body)).expect("the status and the media type are valid")
    }
}

/// Answers the first request of a stream. The caller limits the time.
pub(super) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    answer: impl AsyncFn(Question) -> Answer,
) {
    let service = service_fn(async |request: Request<_>| {
        let answer = if matches!(*request.method(), Method::GET | Method::HEAD) {
            let token = request.headers().get(AUTHORIZATION).and_then(bearer_token);
            answer(Question { path: request.uri().path().to_owned(), token }).await
        } else {
            Answer::text(StatusCode::METHOD_NOT_ALLOWED, "only GET is supported")
        };
        Ok::<_, Infallible>(answer.into_response())
    });
    let mut builder = http1::Builder::new();
    builder.header_read_timeout(None).keep_alive(false).half_close(true).max_buf_size(HEAD_BYTES);
    // Fails if the other side has left, or has sent no HTTP, which hyper answers itself.
    let _ = builder.serve_connection(TokioIo::new(stream), service).await;
}

fn bearer_token(header: &HeaderValue) -> Option<TokenHash> {
    let (scheme, token) = header.to_str().ok()?.split_once(' ')?;
    let token: Token = token.parse().ok()?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.hash())
}
