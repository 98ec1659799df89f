//! `palisade user import`.
//!
//! Invariants:
//! - A file that the cluster would refuse changes nothing: it is first applied to a local copy.
//! - An existing user or role never changes, so an old file does not return a revoked token to it.
//! - Revocations precede users, and a user is added in one update. So an import that was
//!   interrupted admits no revoked certificate, and can be repeated.

use palisade_access::{Policy, PolicyChange, PolicyUpdate};
use serde_json::json;

use super::{
    administrator::Administrator,
    saved::{SavedPolicy, SavedRole, SavedUser},
};
use crate::{Failure, failed};

/// Changes that are applied together.
type Batch = Vec<PolicyChange>;

pub(super) async fn import(saved: &SavedPolicy, admin: &Administrator) -> Result<(), Failure> {
    let policy = admin.policy().await?;
    let plan = Plan::new(saved, policy.clone());
    let plan = plan.map_err(|cause| failed(format!("nothing was imported: {cause}")))?;
    for batch in plan.batches {
        let applied = admin.client.internal().change_policy(batch).await;
        applied.map_err(|error| failed(format!("{error}. Repeat the import to complete it")))?;
    }
    for (name, user) in plan.result.users().filter(|(name, _)| policy.user(name).is_none()) {
        admin
            .output
            .step(format_args!("added the user {name} with {} tokens", user.tokens.len()))?;
    }
    let users = plan.result.users().len() - policy.users().len();
    let roles = plan.result.roles().len() - policy.roles().len();
    let json = json!({ "users": users, "roles": roles });
    admin.output.result(format_args!("added {users} users and {roles} roles"), &json)
}

/// The updates of an import.
#[derive(Debug)]
struct Plan {
    batches: Vec<Batch>,
    /// The policy after all `batches`.
    result: Policy,
}

impl Plan {
    fn new(saved: &SavedPolicy, policy: Policy) -> Result<Self, String> {
        let mut plan = Self { batches: Vec::new(), result: policy };
        plan.add(singly(saved.revocations(&plan.result)?))?;
        let (policy, mut groups) = (&plan.result, Vec::new());
        for role @ SavedRole { role: name, .. } in &saved.roles {
            let existing = policy.role(name).map(|it| SavedRole::of(name, it).changes());
            let group = unless_present(role.changes(), existing);
            groups.extend(group.map_err(|cause| format!("the role {name:?}: {cause}"))?);
        }
        for user @ SavedUser { user: name, .. } in &saved.users {
            if policy.user(name).is_none() && saved.is_outdated(name, policy) {
                return Err(format!(
                    "the user {name:?} was removed after the export: delete it from the file"
                ));
            }
            let existing = policy.user(name).map(|it| SavedUser::of(name, it).changes(policy));
            let group = unless_present(user.changes(policy), existing);
            groups.extend(group.map_err(|cause| format!("the user {name:?}: {cause}"))?);
        }
        plan.add(groups)?;
        Ok(plan)
    }

    /// Adds groups of changes in few batches. Only a group that exceeds a batch is divided.
    fn add(&mut self, mut groups: Vec<Batch>) -> Result<(), String> {
        let update = PolicyUpdate { id: 0, base: self.result.number(), changes: groups.concat() };
        match update.check() {
            Ok(()) if groups.is_empty() => Ok(()),
            Err(_) if groups.len() > 1 => {
                let later = groups.split_off(groups.len() / 2);
                self.add(groups).and_then(|()| self.add(later))
            }
            Err(_) if update.changes.len() > 1 => self.add(singly(update.changes)),
            _ => {
                self.batches.push(update.changes.clone());
                self.result.apply(update, 0).map(drop).map_err(|error| error.to_string())
            }
        }
    }
}

fn singly(changes: Vec<PolicyChange>) -> Vec<Batch> {
    changes.into_iter().map(|change| vec![change]).collect()
}

/// Returns the changes that create a user or a role, unless they would create the `existing` one.
fn unless_present(
    wanted: Result<Batch, String>,
    existing: Option<Result<Batch, String>>,
) -> Result<Option<Batch>, String> {
    match (wanted?, existing.transpose()?) {
        (wanted, None) => Ok(Some(wanted)),
        (wanted, Some(existing)) if wanted == existing => Ok(None),
        _ => Err("it differs from the one in the cluster. Remove one of the two".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, to_value};

    use super::*;

    fn file(users: usize) -> Value {
        let user = |number| {
            json!({
                "user": format!("user-{number:04}"),
                "roles": ["shop"],
                "tokens": [{ "hash": format!("{number:064x}"), "expires_us": 9 }],
                "allows_certificates": true,
                "accepted_keys": ["cd".repeat(32)],
            })
        };
        let grants = json!({ "read": ["", r"é\xff"], "write": [r"\\"], "administer": true });
        json!({
            "format": 1,
            "roles": [{ "role": "shop", "grants": grants }],
            "users": (0..users).map(user).collect::<Value>(),
            "revoked_keys": ["ab".repeat(32)],
            "certificate_cutoffs_us": { "removed": 5, "user-0000": 7 },
        })
    }

    fn plan(file: &Value, policy: Policy) -> Result<Plan, String> {
        Plan::new(&from_value(file.clone()).unwrap(), policy)
    }

    #[test]
    fn large_import_can_be_repeated_after_any_batch() {
        let (file, mut policy) = (file(500), Policy::default());
        let batches = plan(&file, policy.clone()).unwrap().batches;
        assert!((4..10).contains(&batches.len()));
        for changes in batches {
            policy.apply(PolicyUpdate { id: 0, base: policy.number(), changes }, 0).unwrap();
            let completed = plan(&file, policy.clone()).unwrap().result;
            assert_eq!(to_value(SavedPolicy::of(&completed)).unwrap(), file);
        }
        assert!(plan(&file, policy).unwrap().batches.is_empty());
    }

    #[test]
    fn import_does_not_exempt_a_certificate_from_a_later_cutoff() {
        let mut later = file(0);
        later["certificate_cutoffs_us"]["user-0000"] = json!(8);
        let policy = plan(&later, Policy::default()).unwrap().result;
        assert!(plan(&file(1), policy).unwrap_err().contains("removed after the export"));
    }

    #[test]
    fn import_does_not_return_a_revoked_token() {
        let mut later = file(1);
        later["users"][0]["tokens"] = json!([]);
        let policy = plan(&later, Policy::default()).unwrap().result;
        assert!(plan(&file(1), policy).unwrap_err().contains("differs"));
    }
}
