//! The replies of S3 and of STS, in the forms that different services give them.

use std::{fmt, thread, time::Duration};

use ureq::http::StatusCode;

/// The pause before each repetition of a request.
const PAUSES_MS: [u64; 6] = [50, 200, 500, 1000, 3000, 10_000];

/// The errors that may pass although their status says otherwise. The tools of AWS repeat these
/// too, except for the last three, which mean that the request was damaged on its way.
const PASSING: &[&str] = &[
    "BandwidthLimitExceeded",
    "IDPCommunicationError",
    "InternalError",
    "OperationAborted",
    "PriorRequestNotComplete",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "RequestTimeout",
    "RequestTimeoutException",
    "ServiceUnavailable",
    "SlowDown",
    "ThrottledException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
    "BadDigest",
    "IncompleteBody",
    "InvalidDigest",
];

const OLD_CREDENTIALS: &[&str] = &[
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "InvalidTokenId",
    "TokenRefreshRequired",
];

/// The codes with which Alibaba, Tencent, Huawei and Volcengine refuse a bucket in the path.
const BUCKET_IN_PATH: &[&str] = &[
    "SecondLevelDomainForbidden",
    "PathStyleDomainForbidden",
    "VirtualHostDomainRequired",
    "InvalidPathAccess",
];

/// The failure of one try of a request.
pub(super) struct Failed {
    pub(super) cause: String,
    pub(super) may_pass: bool,
}

/// Repeats a request after the failures that may pass, for about 15 s.
pub(super) fn with_retries<T>(mut attempt: impl FnMut() -> Result<T, Failed>) -> Result<T, String> {
    let mut pauses = PAUSES_MS.into_iter();
    loop {
        match attempt() {
            Ok(reply) => return Ok(reply),
            Err(Failed { cause, may_pass }) => {
                let pause_ms = pauses.next().filter(|_| may_pass).ok_or(cause)?;
                thread::sleep(Duration::from_millis(pause_ms));
            }
        }
    }
}

/// An error that a service has sent. It leaves out the rest, which may repeat the credentials.
pub(super) struct ServiceError {
    status: StatusCode,
    code: String,
    message: String,
}

impl ServiceError {
    pub(super) fn new(status: StatusCode, body: &[u8]) -> Self {
        let body = String::from_utf8_lossy(body);
        let [code, message] =
            ["Code", "Message"].map(|name| element(&body, name).unwrap_or_default().to_owned());
        Self { status, code, message }
    }

    pub(super) fn may_pass(&self) -> bool {
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..) || PASSING.contains(&&*self.code)
    }

    pub(super) fn refuses_credentials(&self) -> bool {
        OLD_CREDENTIALS.contains(&&*self.code)
    }

    pub(super) fn wants_bucket_in_host(&self) -> bool {
        BUCKET_IN_PATH.contains(&&*self.code)
    }
}

impl fmt::Display for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.status)?;
        if !self.code.is_empty() {
            write!(f, ", {}", self.code.escape_debug())?;
        }
        if !self.message.is_empty() {
            write!(f, ": {:?}", self.message)?;
        }
        Ok(())
    }
}

/// Returns the text of the first element with a name.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split_once('<').map(|(text, _)| text.trim())
}

/// Replaces the attributes of the root by the namespace that the parser expects. Google Cloud
/// Storage has another one, and some services have none.
pub(super) fn with_namespace_of_aws(xml: &str) -> String {
    let body = xml.split_once("?>").map_or(xml, |(_, body)| body).trim_start();
    let Some((tag, rest)) = body.split_once('>') else { return body.to_owned() };
    let name = tag.split_ascii_whitespace().next().unwrap_or_default();
    format!("{name} xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{rest}")
}
