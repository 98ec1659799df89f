//! Prints users, roles, and the identity of a connection.

use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use palisade_access::{Identity, LoginMethod, Policy, PolicyError, Role, User, check_name};
use serde_json::{Value, json};

use super::grants::{JsonGrants, describe};
use crate::{
    Failure, failed,
    lifetime::{date, expiry},
    output::{Output, fields},
};

pub(super) fn find_user<'a>(policy: &'a Policy, name: &str) -> Result<&'a User, Failure> {
    check_name(name).map_err(failed)?;
    policy.user(name).ok_or_else(|| failed(PolicyError::UnknownUser(name.to_owned())))
}

/// Returns the names of the users that have a role.
pub(super) fn holders<'a>(policy: &'a Policy, role: &str) -> Vec<&'a str> {
    policy.users().filter(|(_, user)| user.roles.contains(role)).map(|(name, _)| name).collect()
}

pub(super) fn users(policy: &Policy, output: Output) -> Result<(), Failure> {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED).set_header(["user", "roles", "tokens", "certificates"]);
    for (name, user) in policy.users() {
        let certificates = certificates(policy, name, user);
        table.add_row([name.to_owned(), lines(&user.roles), tokens(user), certificates]);
    }
    let revoked = policy.revoked_keys().iter();
    let revoked: String =
        revoked.map(|key| format!("\nrevoked: the certificates of the key {key}")).collect();
    let json: Vec<_> = policy.users().map(|(name, user)| user_json(policy, name, user)).collect();
    output.result(format_args!("{table}{revoked}"), &json)
}

pub(super) fn user(policy: &Policy, name: &str, output: Output) -> Result<(), Failure> {
    let user = find_user(policy, name)?;
    let text = fields(&[
        ("user", name.to_owned()),
        ("roles", lines(&user.roles)),
        ("grants", lines(describe(policy.grants_of(user)))),
        ("tokens", tokens(user)),
        ("certificates", certificates(policy, name, user)),
    ]);
    output.result(text, &user_json(policy, name, user))
}

fn tokens(user: &User) -> String {
    lines(user.tokens.iter().map(|it| {
        format!("{} of {}, {}", it.hash.id(), date(it.created_us), expiry(it.expires_us))
    }))
}

fn certificates(policy: &Policy, name: &str, user: &User) -> String {
    match policy.certificate_cutoff_us(name) {
        _ if !user.allows_certificates => "disabled".to_owned(),
        None => "enabled".to_owned(),
        Some(us) => {
            let keys = user.accepted_keys.iter().map(|key| format!("\nand those of the key {key}"));
            format!("those that begin after {}{}", date(us), keys.collect::<String>())
        }
    }
}

fn user_json(policy: &Policy, name: &str, user: &User) -> Value {
    let tokens = user.tokens.iter().map(|it| {
        json!({ "id": it.hash.id(), "created_us": it.created_us, "expires_us": it.expires_us })
    });
    json!({
        "user": name,
        "roles": user.roles,
        "grants": JsonGrants::of(policy.grants_of(user)),
        "tokens": tokens.collect::<Value>(),
        "allows_certificates": user.allows_certificates,
        "certificate_cutoff_us": policy.certificate_cutoff_us(name),
        "accepted_keys": user.accepted_keys.iter().map(ToString::to_string).collect::<Value>(),
    })
}

pub(super) fn roles(policy: &Policy, output: Output) -> Result<(), Failure> {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED).set_header(["role", "grants", "users"]);
    for (name, role) in policy.roles() {
        table.add_row(role_fields(policy, name, role).map(|(_, text)| text));
    }
    let json: Vec<_> = policy.roles().map(|(name, role)| role_json(policy, name, role)).collect();
    output.result(table, &json)
}

pub(super) fn role(policy: &Policy, name: &str, output: Output) -> Result<(), Failure> {
    check_name(name).map_err(failed)?;
    let role =
        policy.role(name).ok_or_else(|| failed(PolicyError::UnknownRole(name.to_owned())))?;
    output.result(fields(&role_fields(policy, name, role)), &role_json(policy, name, role))
}

fn role_fields(policy: &Policy, name: &str, role: &Role) -> [(&'static str, String); 3] {
    let remark = if Role::is_built_in(name) { " (built in)" } else { "" };
    [
        ("role", format!("{name}{remark}")),
        ("grants", lines(describe(&role.grants))),
        ("users", lines(holders(policy, name))),
    ]
}

fn role_json(policy: &Policy, name: &str, role: &Role) -> Value {
    json!({
        "role": name,
        "is_built_in": Role::is_built_in(name),
        "grants": JsonGrants::of(&role.grants),
        "users": holders(policy, name),
    })
}

pub(super) fn identity(identity: &Identity, output: Output) -> Result<(), Failure> {
    let Identity { user, method, roles, grants, expires_us, .. } = identity;
    let (method, id) = match method {
        LoginMethod::Open => ("open", None),
        LoginMethod::Key => ("key", None),
        LoginMethod::Token(id) => ("token", Some(id.clone())),
        LoginMethod::Certificate(key) => ("certificate", Some(key.to_string())),
    };
    let details = id.as_ref().map(|id| format!(" {id}, {}", expiry(*expires_us)));
    let text = fields(&[
        ("user", lines(user)),
        ("login", format!("{method}{}", details.unwrap_or_default())),
        ("roles", lines(roles)),
        ("grants", lines(describe(grants))),
    ]);
    let json = json!({
        "user": user,
        "method": method,
        "id": id,
        "expires_us": expires_us,
        "roles": roles,
        "grants": JsonGrants::of(grants),
    });
    output.result(text, &json)
}

/// Returns one item on each line, or a dash if there is none.
fn lines(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "-".to_owned() } else { items.join("\n") }
}
