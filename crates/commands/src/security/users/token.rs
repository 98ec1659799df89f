//! Creates and revokes the tokens of users.
//!
//! No token stays valid unless it has reached its holder: its file is durable before the cluster
//! learns of it, and a token that can't be printed is revoked.

use std::{
    fs,
    ops::ControlFlow,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use clap::{ArgGroup, Args};
use palisade_access::{PolicyChange, TokenInfo};
use palisade_wire::Token;
use serde_json::json;

use super::{administrator::Administrator, listing::find_user};
use crate::{
    Failure, failed,
    file_argument::is_stream,
    lifetime::{self, expiry, unix_us},
    new_files::{NewFile, create_all},
    output::{json_line, print_bytes, print_error},
};

#[derive(Debug, Args)]
pub(super) struct Create {
    /// Name of the user
    user: String,
    /// The file to create, or - for standard output
    #[arg(default_value = "-")]
    file: PathBuf,
    /// How long it is valid, such as 12h or 90d [default: until it is revoked]
    #[arg(long, value_name = "DURATION", value_parser = lifetime::parse)]
    lifetime: Option<Duration>,
}

impl Create {
    pub(super) async fn run(self, admin: &Administrator) -> Result<(), Failure> {
        let mut bytes = [0; Token::BYTES];
        getrandom::fill(&mut bytes).map_err(failed)?;
        let expires_us = self.lifetime.map(|lifetime| unix_us(SystemTime::now() + lifetime));
        let new = NewToken { user: self.user, token: Token::from_bytes(bytes), expires_us };
        if is_stream(&self.file) {
            new.print(admin).await
        } else {
            new.save(admin, self.file).await
        }
    }
}

struct NewToken {
    user: String,
    token: Token,
    expires_us: Option<u64>,
}

impl NewToken {
    async fn save(&self, admin: &Administrator, file: PathBuf) -> Result<(), Failure> {
        create_all(&[NewFile::with_key(file.clone(), &self.token.expose())])?;
        match admin.client.internal().change_policy(self.addition()).await {
            Ok(_) => {
                admin.output.result(self.summary(), &self.json("file", &file.to_string_lossy()))
            }
            Err(error) if error.is_outcome_unknown() => Err(failed(format!(
                "{error}. {} is kept: it is valid if `palisade user list` shows the token {}",
                file.display(),
                self.id()
            ))),
            Err(error) => {
                // A file that remains holds no valid token, and the next try names it.
                let _ = fs::remove_file(file);
                Err(failed(error))
            }
        }
    }

    async fn print(&self, admin: &Administrator) -> Result<(), Failure> {
        admin.apply(&self.addition()).await?;
        let text = self.token.expose();
        let line = if admin.output.json { json_line(&self.json("token", &text)) } else { text };
        if let Ok(ControlFlow::Continue(())) = print_bytes(format!("{line}\n").as_bytes()) {
            print_error(format_args!("{}", self.summary()));
            return Ok(());
        }
        let revocation = PolicyChange::RevokeToken { user: self.user.clone(), id: self.id() };
        let fate = match admin.client.internal().change_policy(vec![revocation]).await {
            Ok(_) => "so it was revoked".to_owned(),
            Err(error) => format!("nor revoke it: {error}"),
        };
        Err(failed(format!("cannot write the token {} to standard output, {fate}", self.id())))
    }

    fn id(&self) -> String {
        self.token.hash().id()
    }

    fn addition(&self) -> Vec<PolicyChange> {
        let (user, hash) = (self.user.clone(), self.token.hash());
        vec![PolicyChange::AddToken { user, hash, expires_us: self.expires_us }]
    }

    fn summary(&self) -> String {
        format!("the token {} of {} {}", self.id(), self.user, expiry(self.expires_us))
    }

    fn json(&self, field: &str, value: &str) -> serde_json::Value {
        json!({ "user": self.user, "id": self.id(), "expires_us": self.expires_us, field: value })
    }
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("tokens").required(true)))]
#[command(override_usage = "palisade user revoke-token [OPTIONS] <USER> <ID|--all|--expired>")]
pub(super) struct Revoke {
    /// Name of the user
    user: String,
    /// The id of a token, from `palisade user list`
    #[arg(group = "tokens")]
    id: Option<String>,
    /// All tokens of the user
    #[arg(long, group = "tokens")]
    all: bool,
    /// Its expired tokens, which still count towards its limit
    #[arg(long, group = "tokens")]
    expired: bool,
}

impl Revoke {
    pub(super) async fn run(self, admin: &Administrator) -> Result<(), Failure> {
        let change = |id| PolicyChange::RevokeToken { user: self.user.clone(), id };
        if let Some(id) = self.id {
            return admin.change(vec![change(id)]).await;
        }
        let (mut applied, now_us) = (Vec::new(), unix_us(SystemTime::now()));
        let is_chosen = |it: &&TokenInfo| self.all || it.expires_us.is_some_and(|us| us <= now_us);
        loop {
            let policy = admin.policy().await?;
            let tokens = find_user(&policy, &self.user)?.tokens.iter().filter(is_chosen);
            let changes: Vec<_> = tokens.map(|token| change(token.hash.id())).collect();
            // An update between the read and this one may have added a token.
            let is_complete =
                changes.is_empty() || admin.apply(&changes).await? == policy.number() + 1;
            applied.extend(changes);
            if is_complete {
                return admin.print(&applied);
            }
        }
    }
}
