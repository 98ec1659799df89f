//! The file of `palisade user export`. It holds the hashes of tokens, and no secret.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Read,
    path::Path,
};

use palisade_access::{Grant, MAX_POLICY_BYTES, Policy, PolicyChange, Role, User};
use palisade_wire::TokenHash;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{certificates::parse_key_hash, grants::JsonGrants};
use crate::{
    Failure,
    escape::escape,
    failed,
    file_argument::{self, input_name, is_stream},
    new_files::{NewFile, create_all},
    output::{Output, print_line},
};

const FORMAT: u32 = 1;

/// More than the export of the largest policy, also in UTF-16.
const MAX_FILE_BYTES: u64 = 64 * MAX_POLICY_BYTES as u64;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
pub(super) struct SavedPolicy {
    format: u32,
    /// Without the built-in roles.
    pub(super) roles: Vec<SavedRole>,
    pub(super) users: Vec<SavedUser>,
    revoked_keys: Vec<String>,
    certificate_cutoffs_us: BTreeMap<String, u64>,
}

impl SavedPolicy {
    pub(super) fn of(policy: &Policy) -> Self {
        let roles = policy.roles().filter(|(name, _)| !Role::is_built_in(name));
        let cutoffs_us = policy.certificate_cutoffs_us().map(|(name, us)| (name.to_owned(), us));
        Self {
            format: FORMAT,
            roles: roles.map(|(name, role)| SavedRole::of(name, role)).collect(),
            users: policy.users().map(|(name, user)| SavedUser::of(name, user)).collect(),
            revoked_keys: policy.revoked_keys().iter().map(ToString::to_string).collect(),
            certificate_cutoffs_us: cutoffs_us.collect(),
        }
    }

    pub(super) fn write(&self, file: &Path, output: Output) -> Result<(), Failure> {
        let text = serde_json::to_string_pretty(self).expect("all keys are strings");
        if is_stream(file) {
            return print_line(format_args!("{text}"));
        }
        create_all(&[NewFile::private(file.to_owned(), text + "\n")])?;
        let (users, roles) = (self.users.len(), self.roles.len());
        let json = json!({ "users": users, "roles": roles });
        output.result(format_args!("saved {users} users and {roles} roles"), &json)
    }

    /// Reads a file in UTF-8, or in UTF-16 with a byte order mark.
    pub(super) fn read(file: &Path) -> Result<Self, Failure> {
        let (name, mut bytes) = (input_name(file), Vec::new());
        let read = file_argument::open(file)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes);
        read.map_err(|error| failed(format!("{name}: {error}")))?;
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
        let cause = match serde_json::from_str::<Self>(&text) {
            _ if is_malformed => "it is not UTF-8".to_owned(),
            Ok(saved) if saved.format == FORMAT => return Ok(saved),
            Ok(saved) => format!("it has format {}, and this program reads {FORMAT}", saved.format),
            Err(error) => escape(error.to_string().as_bytes()),
        };
        Err(failed(format!("{name} is no file of `palisade user export`: {cause}")))
    }

    /// Returns all grants, each with the name of its role.
    pub(super) fn grants(&self) -> Result<Vec<(&str, Grant)>, String> {
        let mut all = Vec::new();
        for SavedRole { role, grants } in &self.roles {
            let grants = grants.parse().map_err(|cause| format!("the role {role:?}: {cause}"))?;
            all.extend(grants.into_iter().map(|grant| (&**role, grant)));
        }
        Ok(all)
    }

    /// Replaces each grant by another one, or drops it.
    pub(super) fn replace_grants(
        &mut self,
        replace: impl Fn(&Grant) -> Option<Grant>,
    ) -> Result<(), String> {
        for role in &mut self.roles {
            role.grants = JsonGrants::of(&BTreeSet::from_iter(
                role.grants.parse()?.iter().filter_map(&replace),
            ));
        }
        Ok(())
    }

    /// Returns true if a policy has revoked the certificates of a user since this export.
    pub(super) fn is_outdated(&self, user: &str, policy: &Policy) -> bool {
        policy.certificate_cutoff_us(user) > self.certificate_cutoffs_us.get(user).copied()
    }

    /// Returns the changes that add the revocations which a policy lacks.
    pub(super) fn revocations(&self, policy: &Policy) -> Result<Vec<PolicyChange>, String> {
        let keys = self.revoked_keys.iter().map(|text| parse_key_hash(text));
        let keys = &keys.collect::<Result<BTreeSet<_>, _>>()? - policy.revoked_keys();
        let mut changes: Vec<_> =
            keys.into_iter().map(|key| PolicyChange::RevokeCertificate { key }).collect();
        for (user, &cutoff_us) in &self.certificate_cutoffs_us {
            if policy.certificate_cutoff_us(user) < Some(cutoff_us) {
                changes
                    .push(PolicyChange::RaiseCertificateCutoff { user: user.clone(), cutoff_us });
            }
        }
        Ok(changes)
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a role")]
pub(super) struct SavedRole {
    pub(super) role: String,
    grants: JsonGrants,
}

impl SavedRole {
    pub(super) fn of(name: &str, role: &Role) -> Self {
        Self { role: name.to_owned(), grants: JsonGrants::of(&role.grants) }
    }

    /// Returns the changes that create the role.
    pub(super) fn changes(&self) -> Result<Vec<PolicyChange>, String> {
        let mut changes = vec![PolicyChange::AddRole { role: self.role.clone() }];
        let grants = self.grants.parse()?.into_iter();
        changes.extend(grants.map(|grant| PolicyChange::Grant { role: self.role.clone(), grant }));
        Ok(changes)
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a user")]
pub(super) struct SavedUser {
    pub(super) user: String,
    roles: BTreeSet<String>,
    tokens: Vec<SavedToken>,
    allows_certificates: bool,
    accepted_keys: BTreeSet<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a token")]
struct SavedToken {
    hash: String,
    expires_us: Option<u64>,
}

impl SavedUser {
    pub(super) fn of(name: &str, user: &User) -> Self {
        let tokens = user.tokens.iter();
        let tokens =
            tokens.map(|it| SavedToken { hash: it.hash.to_hex(), expires_us: it.expires_us });
        Self {
            user: name.to_owned(),
            roles: user.roles.clone(),
            tokens: tokens.collect(),
            allows_certificates: user.allows_certificates,
            accepted_keys: user.accepted_keys.iter().map(ToString::to_string).collect(),
        }
    }

    /// Returns the changes that create the user in a policy. They accept no key that it revokes.
    pub(super) fn changes(&self, policy: &Policy) -> Result<Vec<PolicyChange>, String> {
        let user = || self.user.clone();
        let mut changes = vec![PolicyChange::AddUser { user: user() }];
        let roles = self.roles.iter().cloned();
        changes.extend(roles.map(|role| PolicyChange::GrantRole { user: user(), role }));
        for SavedToken { hash, expires_us } in &self.tokens {
            let hash =
                TokenHash::from_hex(hash).ok_or("the hash of a token has 64 hexadecimal digits")?;
            changes.push(PolicyChange::AddToken { user: user(), hash, expires_us: *expires_us });
        }
        if self.allows_certificates {
            changes.push(PolicyChange::EnableCertificates { user: user() });
        }
        for text in &self.accepted_keys {
            let key = parse_key_hash(text)?;
            if !policy.revoked_keys().contains(&key) {
                changes.push(PolicyChange::AcceptCertificate { user: user(), key });
            }
        }
        Ok(changes)
    }
}
