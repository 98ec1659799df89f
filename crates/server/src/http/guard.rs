//! Decides which HTTP requests need TLS or a token, and records logins and refusals.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use hyper::StatusCode;
use palisade_tls::{Identity, TlsError};
use palisade_wire::{LoginRefusal, NodeId, TokenHash};

use super::{exchange::Answer, shards::Shards};
use crate::{
    Config, TlsMode,
    access::{
        audit::{Actor, AuditLog, Event, Origin},
        login::{Claim, Login},
        source::Source,
    },
};

/// How long after its last check a token is remembered. Its requests until then count as one login,
/// and may read the metrics while the node does not know the users.
const VISIT_TIMEOUT: Duration = Duration::from_hours(1);

/// Visits that are remembered. Beyond them, each request counts as a login.
const MAX_VISITS: usize = 1024;

/// The other side of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    pub(super) address: SocketAddr,
    pub(super) has_tls: bool,
}

/// What a route reveals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// Nothing of the cluster. It needs TLS, because a token is typed into it.
    Page,
    /// Numbers, and no key.
    Metrics,
    /// The state of the cluster, with the bounds of its ranges.
    Overview,
}

/// Checks requests against the section `[http]`.
pub(crate) struct Guard {
    identity: Option<Identity>,
    requires_tls: bool,
    requires_token: bool,
    audit: Arc<AuditLog>,
    /// When each token was last admitted from each source.
    visits: RefCell<BTreeMap<(TokenHash, Source), Instant>>,
}

impl Guard {
    pub(crate) fn new(config: &Config, identity: Option<Identity>, audit: Arc<AuditLog>) -> Self {
        Self {
            identity: identity.filter(|_| config.http_tls().is_some()),
            requires_tls: config.http_tls() == Some(TlsMode::Required),
            requires_token: config.http.require_token,
            audit,
            visits: RefCell::default(),
        }
    }

    /// Returns the identity of the node, if the port speaks TLS.
    pub(super) fn identity(&self) -> Option<&Identity> {
        self.identity.as_ref()
    }

    /// Fails with the answer to a request that may not see the content.
    pub(super) async fn admit(
        &self,
        caller: Caller,
        token: Option<TokenHash>,
        content: Content,
        shards: &Shards,
    ) -> Result<(), Answer> {
        let claimed = token.map(|token| Claim::Token(token).actor());
        if self.requires_tls && !caller.has_tls {
            return Err(self.refuse(caller, claimed.as_ref(), Refusal::NO_TLS));
        }
        if !self.requires_token || content == Content::Page {
            return Ok(());
        }
        let token = token.ok_or_else(|| self.refuse(caller, None, Refusal::NO_TOKEN))?;
        match shards.login(token).await {
            Ok(login) => self.admit_user(caller, token, &login, content),
            // The metrics of a node that is cut off are needed most.
            Err(LoginRefusal::UsersUnknown)
                if content == Content::Metrics && self.continues_visit(caller, token) =>
            {
                Ok(())
            }
            Err(refusal) => {
                if !refusal.is_retryable() {
                    self.visits.borrow_mut().retain(|(visiting, _), _| *visiting != token);
                }
                Err(self.refuse(caller, claimed.as_ref(), refusal.into()))
            }
        }
    }

    fn admit_user(
        &self,
        caller: Caller,
        token: TokenHash,
        login: &Login,
        content: Content,
    ) -> Result<(), Answer> {
        if content == Content::Overview && !login.rights.sees_all_keys() {
            return Err(self.refuse(caller, Some(&login.actor), Refusal::NOT_PERMITTED));
        }
        if !self.continues_visit(caller, token) {
            self.audit.record(Origin::http(caller.address), Some(&login.actor), Event::Login);
        }
        let mut visits = self.visits.borrow_mut();
        visits.insert((token, caller.address.ip().into()), Instant::now());
        if visits.len() > MAX_VISITS {
            visits.pop_last();
        }
        Ok(())
    }

    /// Returns true if the token was recently admitted from the caller's source.
    fn continues_visit(&self, caller: Caller, token: TokenHash) -> bool {
        let (mut visits, now) = (self.visits.borrow_mut(), Instant::now());
        visits.retain(|_, checked| now - *checked < VISIT_TIMEOUT);
        visits.contains_key(&(token, caller.address.ip().into()))
    }

    /// Records a TLS handshake that has failed, unless the other side only left.
    pub(super) fn record_failed_handshake(&self, caller: Caller, error: &io::Error) {
        if let Some(error) = TlsError::of_io(error) {
            let event = Event::ConnectionRefused { reason: "tls", detail: error.to_string() };
            self.audit.record(Origin::http(caller.address), None, event);
        }
    }

    /// Records that a new node gets the secret and the settings of the cluster.
    pub(super) fn record_join(&self, caller: Caller, node: NodeId) {
        let detail = format!("the token of {node} gets the settings and the secret of the cluster");
        let event = Event::Change { request: "join", detail, outcome: "done" };
        self.audit.record(Origin::http(caller.address), None, event);
    }

    pub(super) fn refuse_join(&self, caller: Caller, message: &'static str) -> Answer {
        self.refuse(caller, None, Refusal { message, ..Refusal::NOT_PERMITTED })
    }

    fn refuse(&self, caller: Caller, actor: Option<&Actor>, refusal: Refusal) -> Answer {
        let Refusal { status, reason, message } = refusal;
        let event = Event::ConnectionRefused { reason, detail: message.to_owned() };
        self.audit.record(Origin::http(caller.address), actor, event);
        Answer::text(status, message)
    }
}

/// Why a request is refused.
#[derive(Clone, Copy, Debug)]
struct Refusal {
    status: StatusCode,
    /// The name in the audit log.
    reason: &'static str,
    message: &'static str,
}

impl Refusal {
    const NO_TLS: Self = Self {
        status: StatusCode::BAD_REQUEST,
        reason: "tls_needed",
        message: "this route requires TLS: use https://",
    };
    const NO_TOKEN: Self = Self {
        status: StatusCode::UNAUTHORIZED,
        reason: "token_needed",
        message: "this node requires the bearer token of a user, which begins with \
                  palisade-token-: create one with `palisade user token`",
    };
    const NOT_PERMITTED: Self = Self {
        status: StatusCode::FORBIDDEN,
        reason: "not_permitted",
        message: "the page shows keys, so its user must administer, or read all keys",
    };
}

impl From<LoginRefusal> for Refusal {
    fn from(refusal: LoginRefusal) -> Self {
        let status = if refusal.is_retryable() {
            StatusCode::SERVICE_UNAVAILABLE
        } else {
            StatusCode::UNAUTHORIZED
        };
        Self { status, reason: refusal.name(), message: refusal.message() }
    }
}
