//! Finds the credentials for S3 in the order in which the tools of AWS do, and renews them.
//!
//! No error contains a credential, or a reply that may hold one.

use std::{
    fmt, fs,
    process::{Command, Stdio},
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rusty_s3::Credentials;
use serde::Deserialize;
use ureq::{Agent, Body, Proxy, http::Response};

use super::{
    environment::variable,
    profile::Profile,
    reply::{Failed, ServiceError, element},
};
use crate::http_client;

const DEFAULT_REGION: &str = "us-east-1";

const TIMEOUT: Duration = Duration::from_secs(10);

/// Credentials are renewed so long before they expire, which is the time limit of a request.
const MARGIN: SignedDuration = SignedDuration::from_mins(5);

const MISSING: &str = "S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
    use a profile, a web identity, the role of a container, or --instance-role";

pub(super) struct Provider {
    source: Source,
    region: String,
    agent: Agent,
    cached: Mutex<Option<Issued>>,
}

pub(super) enum Source {
    Variables(Credentials),
    WebIdentity {
        endpoint: String,
        role: String,
        token_file: String,
    },
    /// Its files are read again for each renewal.
    Profile(String),
    Container {
        url: String,
    },
    Instance {
        endpoint: String,
    },
}

struct Issued {
    credentials: Credentials,
    expires_at: Option<Timestamp>,
}

/// Credentials as a program, a container or an instance states them in JSON.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Stated {
    access_key_id: String,
    secret_access_key: String,
    #[serde(alias = "Token")]
    session_token: Option<String>,
    expiration: Option<String>,
}

impl Provider {
    /// Chooses the source. It asks no service yet.
    pub(super) fn find(
        authorities: &[CertificateDer<'_>],
        may_ask_instance: bool,
    ) -> Result<Self, String> {
        let stated_region = variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let (source, region) = if let Some(credentials) = Credentials::from_env() {
            (Source::Variables(credentials), stated_region.unwrap_or(DEFAULT_REGION.to_owned()))
        } else {
            let profile = Profile::read()?;
            let region =
                stated_region.as_deref().or(profile.get("region")).unwrap_or(DEFAULT_REGION);
            (Source::after_variables(&profile, region, may_ask_instance)?, region.to_owned())
        };
        // The other services are local ones, which no proxy reaches.
        let proxy = Proxy::try_from_env().filter(|_| matches!(source, Source::WebIdentity { .. }));
        let agent = http_client::agent(authorities, proxy, TIMEOUT);
        Ok(Self { source, region, agent, cached: Mutex::default() })
    }

    pub(super) fn region(&self) -> &str {
        &self.region
    }

    pub(super) fn source(&self) -> &Source {
        &self.source
    }

    /// Returns credentials that outlast a request, or else those that have not expired yet.
    pub(super) fn get(&self) -> Result<Credentials, Failed> {
        let mut cached = self.cached.lock();
        if !cached.as_ref().is_some_and(|issued| issued.lasts(MARGIN)) {
            match self.fetch() {
                Ok(issued) => *cached = Some(issued),
                Err(_) if cached.as_ref().is_some_and(|old| old.lasts(SignedDuration::ZERO)) => {}
                Err(failed) => {
                    let cause = format!("no credentials from {}: {}", self.source, failed.cause);
                    return Err(Failed { cause, ..failed });
                }
            }
        }
        Ok(cached.as_ref().expect("they were fetched").credentials.clone())
    }

    /// Drops credentials that S3 has refused. Returns true if another try may have other ones.
    pub(super) fn replace(&self, refused: &Credentials) -> bool {
        self.cached.lock().take_if(|issued| issued.credentials == *refused);
        self.get().map_or_else(|failed| failed.may_pass, |new| new != *refused)
    }

    fn fetch(&self) -> Result<Issued, Failed> {
        match &self.source {
            Source::Variables(credentials) => {
                Ok(Issued { credentials: credentials.clone(), expires_at: None })
            }
            Source::WebIdentity { endpoint, role, token_file } => {
                self.assume_role(endpoint, role, token_file)
            }
            Source::Profile(_) => of_profile(&Profile::read().map_err(lasting)?).map_err(lasting),
            Source::Container { url } => self.ask_container(url),
            Source::Instance { endpoint } => self.ask_instance(endpoint),
        }
    }

    /// The platform replaces the file of the token before that expires.
    fn assume_role(&self, endpoint: &str, role: &str, token_file: &str) -> Result<Issued, Failed> {
        let session = variable(&["AWS_ROLE_SESSION_NAME"]).unwrap_or_else(|| "palisade".to_owned());
        let reply = text_of(self.agent.post(endpoint).send_form([
            ("Action", "AssumeRoleWithWebIdentity"),
            ("Version", "2011-06-15"),
            ("RoleArn", role),
            ("RoleSessionName", &session),
            ("WebIdentityToken", &read_token(token_file)?),
        ]))?;
        let field = |name| element(&reply, name).map(str::to_owned);
        let required =
            |name| field(name).ok_or_else(|| lasting(format!("the reply has no {name}")));
        let stated = Stated {
            access_key_id: required("AccessKeyId")?,
            secret_access_key: required("SecretAccessKey")?,
            session_token: field("SessionToken"),
            expiration: field("Expiration"),
        };
        stated.issued().map_err(lasting)
    }

    fn ask_container(&self, url: &str) -> Result<Issued, Failed> {
        let token = match variable(&["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"]) {
            Some(file) => Some(read_token(&file)?),
            None => variable(&["AWS_CONTAINER_AUTHORIZATION_TOKEN"]),
        };
        let mut request = self.agent.get(url);
        if let Some(token) = token {
            request = request.header("authorization", token);
        }
        Stated::parse(text_of(request.call())?.as_bytes()).map_err(lasting)
    }

    /// Uses version 2 of the metadata service, in which each request has a token.
    fn ask_instance(&self, endpoint: &str) -> Result<Issued, Failed> {
        let request = self.agent.put(format!("{endpoint}/latest/api/token"));
        let token =
            text_of(request.header("x-aws-ec2-metadata-token-ttl-seconds", "60").send_empty())?;
        let get = |role: &str| {
            let url = format!("{endpoint}/latest/meta-data/iam/security-credentials/{role}");
            text_of(self.agent.get(url).header("x-aws-ec2-metadata-token", &token).call())
        };
        Stated::parse(get(get("")?.trim())?.as_bytes()).map_err(lasting)
    }
}

impl Source {
    fn after_variables(
        profile: &Profile,
        region: &str,
        may_ask_instance: bool,
    ) -> Result<Self, String> {
        let web_identity =
            variable(&["AWS_ROLE_ARN"]).zip(variable(&["AWS_WEB_IDENTITY_TOKEN_FILE"]));
        let relative = variable(&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"]);
        let container = relative
            .map(|path| format!("http://169.254.170.2{path}"))
            .or_else(|| variable(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"]));
        let has = |settings: &[&str]| settings.iter().any(|name| profile.get(name).is_some());
        if let Some((role, token_file)) = web_identity {
            let endpoint = variable(&["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"])
                .unwrap_or(format!("https://sts.{region}.amazonaws.com"));
            Ok(Self::WebIdentity { endpoint, role, token_file })
        } else if has(&["role_arn", "sso_session", "sso_start_url"]) {
            // Its keys, or a later source, would be another identity than the one that it means.
            Err(format!(
                "the profile {0:?} needs a login of its own. Use one with `credential_process = \
                 aws configure export-credentials --profile {0}`",
                profile.name
            ))
        } else if has(&["aws_access_key_id", "credential_process"]) {
            Ok(Self::Profile(profile.name.clone()))
        } else if let Some(url) = container {
            Ok(Self::Container { url })
        } else if may_ask_instance {
            let endpoint = variable(&["AWS_EC2_METADATA_SERVICE_ENDPOINT"]);
            let endpoint = endpoint.as_deref().unwrap_or("http://169.254.169.254");
            Ok(Self::Instance { endpoint: endpoint.trim_end_matches('/').to_owned() })
        } else {
            Err(MISSING.to_owned())
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variables(_) => f.write_str("the environment, which can't be renewed"),
            Self::WebIdentity { role, .. } => write!(f, "the web identity for {role:?}"),
            Self::Profile(name) => write!(f, "the profile {name:?}"),
            Self::Container { .. } => f.write_str("the role of the container"),
            Self::Instance { .. } => f.write_str("the role of the instance"),
        }
    }
}

impl Issued {
    fn lasts(&self, time: SignedDuration) -> bool {
        self.expires_at.is_none_or(|end| end.duration_since(Timestamp::now()) > time)
    }
}

impl Stated {
    fn parse(json: &[u8]) -> Result<Issued, String> {
        let stated = serde_json::from_slice::<Self>(json);
        stated.map_err(|_| "the answer is no JSON with AccessKeyId and SecretAccessKey")?.issued()
    }

    fn issued(self) -> Result<Issued, String> {
        let Self { access_key_id, secret_access_key, session_token, expiration } = self;
        let credentials = match session_token {
            Some(token) => Credentials::new_with_token(access_key_id, secret_access_key, token),
            None => Credentials::new(access_key_id, secret_access_key),
        };
        let expires_at = expiration.map(|time| time.parse()).transpose();
        Ok(Issued { credentials, expires_at: expires_at.map_err(|_| "the Expiration is no time")? })
    }
}

fn of_profile(profile: &Profile) -> Result<Issued, String> {
    if let (None, Some(line)) =
        (profile.get("aws_access_key_id"), profile.get("credential_process"))
    {
        return run_program(line);
    }
    let required = |name| profile.get(name).map(str::to_owned).ok_or(format!("it has no {name}"));
    let stated = Stated {
        access_key_id: required("aws_access_key_id")?,
        secret_access_key: required("aws_secret_access_key")?,
        session_token: profile.get("aws_session_token").map(str::to_owned),
        expiration: None,
    };
    stated.issued()
}

fn run_program(line: &str) -> Result<Issued, String> {
    let words = shlex::split(line).unwrap_or_default();
    let (program, arguments) = words.split_first().ok_or("its credential_process is no command")?;
    let output = Command::new(program).args(arguments).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("cannot run {program:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{program:?} has failed with {}", output.status));
    }
    Stated::parse(&output.stdout)
}

fn read_token(file: &str) -> Result<String, Failed> {
    let text = fs::read_to_string(file);
    Ok(text.map_err(|error| lasting(format!("cannot read {file:?}: {error}")))?.trim().to_owned())
}

fn text_of(reply: Result<Response<Body>, ureq::Error>) -> Result<String, Failed> {
    let passing = |error: ureq::Error| Failed { cause: error.to_string(), may_pass: true };
    let mut reply = reply.map_err(passing)?;
    let text = reply.body_mut().read_to_string().map_err(passing)?;
    if !reply.status().is_success() {
        let error = ServiceError::new(reply.status(), text.as_bytes());
        return Err(Failed { cause: error.to_string(), may_pass: error.may_pass() });
    }
    Ok(text)
}

fn lasting(cause: String) -> Failed {
    Failed { cause, may_pass: false }
}
