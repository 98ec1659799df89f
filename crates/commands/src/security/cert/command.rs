//! The arguments of `palisade cert`, and the creation of certificates.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use palisade_access::check_name;
use palisade_tls::Issued;
use serde_json::json;

use super::{
    issuer::{AUTHORITY_DIR, AUTHORITY_LIFETIME, Issuer, NODE_LIFETIME, USER_LIFETIME, files_of},
    renew::Renew,
    show::{first_certificate, show},
};
use crate::{
    Failure,
    file_argument::no_stream,
    ids,
    lifetime::{self, expiry, unix_us},
    new_files::{NewFile, create_all, create_dir, refuse_existing},
    output::Output,
    usage,
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create an authority, which signs certificates: ca.crt and ca.key
    #[command(alias = "ca")]
    Authority {
        /// Directory for the files. Keep it off the nodes
        #[arg(default_value = AUTHORITY_DIR, value_parser = no_stream())]
        dir: PathBuf,
        /// How long it is valid [default: 10y]
        #[arg(long, value_name = "DURATION", value_parser = lifetime::parse)]
        lifetime: Option<Duration>,
    },
    /// Create the certificate of a node: node-N.crt and node-N.key
    Node {
        /// Number of the node
        #[arg(value_parser = ids::node)]
        node: u16,
        /// Its `host`, and other names or IP addresses that clients dial, comma-separated
        #[arg(long, alias = "host", value_delimiter = ',', required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        issue: Issue,
    },
    /// Create the certificate of a user: user-NAME.crt and user-NAME.key
    User {
        /// Name of the user
        name: String,
        #[command(flatten)]
        issue: Issue,
    },
    /// Replace certificates with new ones for the same keys and names
    Renew(Renew),
    /// Show the certificates in a file
    Show {
        /// The file, in the PEM format, or - for standard input
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
struct Issue {
    /// Directory of the authority
    #[arg(long, value_name = "DIR", default_value = AUTHORITY_DIR)]
    authority: PathBuf,
    /// Directory for the files
    #[arg(long, value_name = "DIR", default_value = ".", value_parser = no_stream())]
    out: PathBuf,
    /// How long it is valid, such as 90d [default: 5y for a node, 1y for a user]
    #[arg(long, value_name = "DURATION", value_parser = lifetime::parse)]
    lifetime: Option<Duration>,
}

impl Issue {
    fn save(&self, issued: Issued, name: &str, output: Output) -> Result<(), Failure> {
        create_dir(&self.out)?;
        let advice = "Use `palisade cert renew`, or choose another directory with --out";
        create(&files_of(issued, self.out.join(name)), advice, output)
    }
}

pub(crate) fn run(Arguments { command, output }: Arguments) -> Result<(), Failure> {
    match command {
        Command::Authority { dir, lifetime } => {
            let issuer = Issuer::new(&dir, lifetime.unwrap_or(AUTHORITY_LIFETIME))?;
            issuer.create_dir()?;
            create(&issuer.own_files(), "Name another directory", output)
        }
        Command::Node { node, hosts, issue } => {
            let lifetime = issue.lifetime.unwrap_or(NODE_LIFETIME);
            let issued = Issuer::load(&issue.authority)?.node(&hosts, lifetime)?;
            issue.save(issued, &format!("node-{node}.crt"), output)
        }
        Command::User { name, issue } => {
            check_name(&name).map_err(usage)?;
            let lifetime = issue.lifetime.unwrap_or(USER_LIFETIME);
            let issued = Issuer::load(&issue.authority)?.user(&name, lifetime)?;
            issue.save(issued, &format!("user-{name}.crt"), output)
        }
        Command::Renew(renew) => renew.run(output),
        Command::Show { file } => show(&file, output),
    }
}

/// Creates the files of a certificate and its key. `advice` is for a file that exists.
fn create(files: &[NewFile; 2], advice: &str, output: Output) -> Result<(), Failure> {
    refuse_existing(files, advice)?;
    create_all(files)?;
    let expires_us = unix_us(first_certificate(&files[0].path)?.not_after);
    let [cert_file, key_file] = files.each_ref().map(|file| file.path.to_string_lossy());
    output.result(
        format_args!("created {key_file} and {cert_file}, which {}", expiry(Some(expires_us))),
        &json!({ "cert_file": cert_file, "key_file": key_file, "expires_us": expires_us }),
    )
}
