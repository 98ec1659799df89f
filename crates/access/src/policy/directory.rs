//! The content of a policy, and the effect of each change on it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use palisade_wire::{LoginRefusal, TokenHash};
use serde::{Deserialize, Deserializer, Serialize};

use super::{
    ADMIN_ROLE, CLIENT_ROLE, CertificateFacts, PolicyChange, PolicyError, PolicyLimit,
    PublicKeyHash, Role, TokenInfo, User,
    error::{check_limit, require},
};

/// Users, roles and revocations. Each update works on a clone, which shares the unchanged ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Directory {
    pub(super) users: BTreeMap<Arc<str>, Arc<User>>,
    /// Includes the built-in roles.
    pub(super) roles: BTreeMap<Arc<str>, Arc<Role>>,
    pub(super) revoked_keys: BTreeSet<PublicKeyHash>,
    /// The certificate cutoff of each name. It outlives the user.
    pub(super) cutoffs_us: BTreeMap<Arc<str>, u64>,
    /// An index of the tokens in `users`.
    #[serde(skip)]
    token_owners: BTreeMap<TokenHash, Arc<str>>,
}

impl Default for Directory {
    fn default() -> Self {
        let roles = [(CLIENT_ROLE, Role::client()), (ADMIN_ROLE, Role::admin())];
        Self {
            users: BTreeMap::new(),
            roles: roles.map(|(name, role)| (name.into(), role.into())).into(),
            revoked_keys: BTreeSet::new(),
            cutoffs_us: BTreeMap::new(),
            token_owners: BTreeMap::new(),
        }
    }
}

impl Directory {
    /// Decodes a directory, and builds its index.
    pub(super) fn indexed<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Arc<Self>, D::Error> {
        let decoded = Self::deserialize(deserializer)?;
        let owners = decoded.users.iter().flat_map(|(name, user)| {
            user.tokens.iter().map(|token| (token.hash, Arc::clone(name)))
        });
        Ok(Arc::new(Self { token_owners: owners.collect(), ..decoded }))
    }

    /// Returns a token with the name of its user.
    pub(super) fn token(&self, hash: &TokenHash) -> Option<(&Arc<str>, &TokenInfo)> {
        let name = self.token_owners.get(hash)?;
        Some((name, self.users.get(name)?.tokens.iter().find(|token| token.hash == *hash)?))
    }

    /// Returns the name of a certificate's user, unless the certificate is revoked.
    pub(super) fn holder(&self, facts: &CertificateFacts) -> Result<&Arc<str>, LoginRefusal> {
        if self.revoked_keys.contains(&facts.key) {
            return Err(LoginRefusal::CertificateRevoked);
        }
        let named = self.users.get_key_value(facts.common_name.as_str());
        let (name, user) = named.ok_or(LoginRefusal::UnknownUser)?;
        if !user.allows_certificates {
            return Err(LoginRefusal::CertificatesDisabled);
        }
        let is_cut_off = self.cutoffs_us.get(name).is_some_and(|us| facts.not_before_us <= *us);
        if is_cut_off && !user.accepted_keys.contains(&facts.key) {
            return Err(LoginRefusal::CertificateTooOld);
        }
        Ok(name)
    }

    /// Applies a change. After an error, the directory must be dropped.
    pub(super) fn apply(&mut self, change: PolicyChange, now_us: u64) -> Result<(), PolicyError> {
        match change {
            PolicyChange::AddUser { user } => {
                let earlier = self.users.insert(user.as_str().into(), Arc::default());
                require(earlier.is_none(), || PolicyError::UserExists(user))
            }
            PolicyChange::RemoveUser { user } => self.remove_user(&user, now_us),
            PolicyChange::GrantRole { user, role } => self.grant_role(&user, role),
            PolicyChange::RevokeRole { user, role } => {
                let was_held = self.user_mut(&user)?.roles.remove(&role);
                require(was_held, || PolicyError::RoleNotHeld { user, role })
            }
            PolicyChange::AddRole { role } => {
                let earlier = self.roles.insert(role.as_str().into(), Arc::default());
                require(earlier.is_none(), || PolicyError::RoleExists(role))
            }
            PolicyChange::RemoveRole { role } => self.remove_role(&role),
            PolicyChange::Grant { role, grant } => {
                let grants = &mut self.role_mut(&role)?.grants;
                grants.insert(grant);
                check_limit(PolicyLimit::Grants, grants.len())
            }
            PolicyChange::Revoke { role, grant } => {
                let was_held = self.role_mut(&role)?.grants.remove(&grant);
                require(was_held, || PolicyError::GrantNotHeld { role, grant })
            }
            PolicyChange::AddToken { user, hash, expires_us } => {
                self.add_token(&user, TokenInfo { hash, created_us: now_us, expires_us })
            }
            PolicyChange::RevokeToken { user, id } => self.revoke_token(user, id),
            PolicyChange::EnableCertificates { user } => {
                self.user_mut(&user).map(|user| user.allows_certificates = true)
            }
            PolicyChange::DisableCertificates { user } => self.disable_certificates(&user, now_us),
            PolicyChange::RevokeCertificates { user } => self.revoke_certificates(&user, now_us),
            PolicyChange::AcceptCertificate { user, key } => {
                self.user_mut(&user)?.accepted_keys.insert(key);
                require(!self.revoked_keys.contains(&key), || PolicyError::KeyRevoked(key))
            }
            PolicyChange::RaiseCertificateCutoff { user, cutoff_us } => {
                self.raise_cutoff(&user, cutoff_us);
                Ok(())
            }
            PolicyChange::RestoreCertificates { user } => {
                self.cutoffs_us.remove(user.as_str()).map(drop).ok_or(PolicyError::NotRevoked)
            }
            PolicyChange::RevokeCertificate { key } => {
                self.revoked_keys.insert(key);
                Ok(())
            }
            PolicyChange::RestoreCertificate { key } => {
                require(self.revoked_keys.remove(&key), || PolicyError::NotRevoked)
            }
        }
    }

    fn user_mut(&mut self, name: &str) -> Result<&mut User, PolicyError> {
        let user = self.users.get_mut(name).map(Arc::make_mut);
        user.ok_or_else(|| PolicyError::UnknownUser(name.into()))
    }

    fn role_mut(&mut self, name: &str) -> Result<&mut Role, PolicyError> {
        require(!Role::is_built_in(name), || PolicyError::BuiltInRole(name.into()))?;
        let role = self.roles.get_mut(name).map(Arc::make_mut);
        role.ok_or_else(|| PolicyError::UnknownRole(name.into()))
    }

    fn remove_user(&mut self, name: &str, now_us: u64) -> Result<(), PolicyError> {
        self.revoke_certificates(name, now_us)?;
        for token in self.users.remove(name).iter().flat_map(|user| &user.tokens) {
            self.token_owners.remove(&token.hash);
        }
        Ok(())
    }

    fn grant_role(&mut self, user: &str, role: String) -> Result<(), PolicyError> {
        if !self.roles.contains_key(role.as_str()) {
            return Err(PolicyError::UnknownRole(role));
        }
        let roles = &mut self.user_mut(user)?.roles;
        roles.insert(role);
        check_limit(PolicyLimit::Roles, roles.len())
    }

    fn remove_role(&mut self, name: &str) -> Result<(), PolicyError> {
        self.role_mut(name)?;
        self.roles.remove(name);
        for user in self.users.values_mut().filter(|user| user.roles.contains(name)) {
            Arc::make_mut(user).roles.remove(name);
        }
        Ok(())
    }

    fn add_token(&mut self, user: &str, token: TokenInfo) -> Result<(), PolicyError> {
        let tokens = &mut self.user_mut(user)?.tokens;
        tokens.push(token);
        check_limit(PolicyLimit::Tokens, tokens.len())?;
        let earlier = self.token_owners.insert(token.hash, user.into());
        require(earlier.is_none(), || PolicyError::TokenExists)
    }

    fn revoke_token(&mut self, user: String, id: String) -> Result<(), PolicyError> {
        let tokens = &mut self.user_mut(&user)?.tokens;
        let at = tokens.iter().position(|token| token.hash.id().eq_ignore_ascii_case(&id));
        let token = tokens.remove(at.ok_or(PolicyError::UnknownToken { user, id })?);
        self.token_owners.remove(&token.hash);
        Ok(())
    }

    fn disable_certificates(&mut self, user: &str, now_us: u64) -> Result<(), PolicyError> {
        self.user_mut(user)?.allows_certificates = false;
        self.revoke_certificates(user, now_us)
    }

    fn revoke_certificates(&mut self, user: &str, now_us: u64) -> Result<(), PolicyError> {
        self.user_mut(user)?.accepted_keys.clear();
        self.raise_cutoff(user, now_us);
        Ok(())
    }

    fn raise_cutoff(&mut self, name: &str, to_us: u64) {
        let cutoff_us = self.cutoffs_us.entry(name.into()).or_default();
        *cutoff_us = to_us.max(*cutoff_us);
    }
}
