//! Turns the credential of a connection into its rights, and detects when they end.

use std::time::{Duration, SystemTime};

use palisade_access::{
    CertificateFacts, Credential, Denial, Identity, Policy, PublicKeyHash, Rights,
};
use palisade_tls::{CertificateFault, Verified};
use palisade_wire::{LoginRefusal, Request, TokenHash};
use thiserror::Error;

use super::{audit::Actor, places::Priority};

/// The credential that a client presents.
#[derive(Debug)]
pub(crate) enum Claim {
    /// Only a node without a secret welcomes it.
    Anonymous,
    ClientKey,
    AdminKey,
    Token(TokenHash),
    Certificate(Box<Verified>),
}

impl Claim {
    pub(crate) fn is_of_user(&self) -> bool {
        matches!(self, Self::Token(_) | Self::Certificate(_))
    }

    pub(crate) fn actor(&self) -> Actor {
        let (method, user, credential) = match self {
            Self::Anonymous => ("none", None, None),
            Self::ClientKey => ("client_key", None, None),
            Self::AdminKey => ("admin_key", None, None),
            Self::Token(hash) => ("token", None, Some(hash.id())),
            Self::Certificate(certificate) => {
                let CertificateFacts { common_name, key, .. } = facts_of(certificate);
                ("certificate", Some(common_name), Some(key.to_string()))
            }
        };
        Actor { method, user, credential }
    }

    /// Returns the credential to look up in the policy. Only a user has one.
    fn credential(&self) -> Option<Credential> {
        match self {
            Self::Anonymous | Self::ClientKey | Self::AdminKey => None,
            Self::Token(hash) => Some(Credential::Token(*hash)),
            Self::Certificate(certificate) => Some(Credential::Certificate(facts_of(certificate))),
        }
    }
}

fn facts_of(certificate: &Verified) -> CertificateFacts {
    let unix_us = |time: SystemTime| {
        let elapsed = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        elapsed.as_micros().try_into().unwrap_or(u64::MAX)
    };
    let facts = certificate.facts();
    CertificateFacts {
        // No user has the empty name.
        common_name: facts.common_name.clone().unwrap_or_default(),
        key: PublicKeyHash(facts.public_key_sha256),
        not_before_us: unix_us(facts.not_before),
        not_after_us: unix_us(facts.not_after),
    }
}

/// Why the login of an open connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum Ending {
    #[error(transparent)]
    Refused(#[from] LoginRefusal),
    #[error("the rights of the user have changed")]
    RightsChanged,
    #[error("the node no longer trusts the authority of the certificate")]
    AuthorityRemoved,
}

impl Ending {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Refused(refusal) => refusal.name(),
            Self::RightsChanged => "rights_changed",
            Self::AuthorityRemoved => "authority_removed",
        }
    }
}

/// A client and its rights. All times are in microseconds since the Unix epoch.
#[derive(Debug)]
pub(crate) struct Login {
    pub(crate) actor: Actor,
    pub(crate) rights: Rights,
    pub(crate) claim: Claim,
    /// The number of the last policy that has admitted the user.
    policy_number: Option<u64>,
    expires_us: Option<u64>,
}

impl Login {
    /// Looks up the rights of a claim. The handshake must verify a claim that is not a user's.
    pub(crate) fn new(
        claim: Claim,
        policy: Option<&Policy>,
        now_us: u64,
    ) -> Result<Self, LoginRefusal> {
        let mut actor = claim.actor();
        let Some(credential) = claim.credential() else {
            let is_admin = matches!(claim, Claim::AdminKey | Claim::Anonymous);
            let rights = if is_admin { Rights::admin() } else { Rights::client() };
            return Ok(Self { actor, rights, claim, policy_number: None, expires_us: None });
        };
        let policy = policy.ok_or(LoginRefusal::UsersUnknown)?;
        let found = policy.login(&credential, now_us)?;
        actor.user = Some(found.user.to_string());
        let (policy_number, expires_us) = (Some(policy.number()), found.expires_us);
        Ok(Self { actor, rights: found.rights, claim, policy_number, expires_us })
    }

    pub(crate) fn priority(&self) -> Priority {
        // Without a secret every client administers, and limits must still hold.
        let is_exempt = self.rights.administers && !matches!(self.claim, Claim::Anonymous);
        if is_exempt { Priority::Administrator } else { Priority::Normal }
    }

    pub(super) fn check(&self, request: &Request) -> Result<(), Denial> {
        if request.is_restore && matches!(self.claim, Claim::ClientKey) {
            // Released programs prepare a restore with this key, although it can't begin one.
            return self.rights.check(&Request { is_restore: false, ..request.clone() });
        }
        self.rights.check(request)
    }

    /// Returns true if [`Login::review`] must look the user up again.
    pub(super) fn is_stale(&self, policy: Option<&Policy>, now_us: u64) -> bool {
        self.claim.is_of_user()
            && (self.policy_number != policy.map(Policy::number)
                || self.expires_us.is_some_and(|expires_us| expires_us <= now_us))
    }

    /// Checks that the credential still gives the same rights to the same user.
    pub(super) fn review(&mut self, policy: Option<&Policy>, now_us: u64) -> Result<(), Ending> {
        if let Claim::Certificate(certificate) = &mut self.claim {
            let now = SystemTime::UNIX_EPOCH + Duration::from_micros(now_us);
            certificate.recheck(now).map_err(|fault| match fault {
                CertificateFault::Expired => LoginRefusal::CertificateExpired.into(),
                _ => Ending::AuthorityRemoved,
            })?;
        }
        if self.is_stale(policy, now_us)
            && let Some(credential) = self.claim.credential()
        {
            let policy = policy.ok_or(LoginRefusal::UsersUnknown)?;
            let found = policy.login(&credential, now_us)?;
            if found.rights != self.rights || self.actor.user.as_deref() != Some(&found.user) {
                return Err(Ending::RightsChanged);
            }
            (self.policy_number, self.expires_us) = (Some(policy.number()), found.expires_us);
        }
        Ok(())
    }

    /// Describes the login to its client. Returns `None` if the next review ends it.
    pub(super) fn identity(&self, policy: Option<&Policy>, now_us: u64) -> Option<Identity> {
        let mut identity = match self.claim {
            Claim::Anonymous => Identity::open(),
            Claim::ClientKey => Identity::client_key(),
            Claim::AdminKey => Identity::admin_key(),
            Claim::Token(_) | Claim::Certificate(_) => {
                policy?.identity(&self.claim.credential()?, now_us).ok()?
            }
        };
        identity.policy_number = policy.map(Policy::number);
        Some(identity)
    }
}
