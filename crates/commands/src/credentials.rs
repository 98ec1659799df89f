//! How a command verifies a cluster, and logs in to it.

use std::{env, ffi::OsString, path::PathBuf};

use clap::Args;
use palisade_client::{ClientBuilder, TlsOptions};
use palisade_wire::AccessKey;

use crate::{Failure, credential_file::Kind, usage};

const CA_VARIABLE: &str = "PALISADE_CA_FILE";
const KEY_VARIABLE: &str = "PALISADE_KEY_FILE";
const TOKEN_VARIABLE: &str = "PALISADE_TOKEN_FILE";
const CERT_VARIABLE: &str = "PALISADE_CERT_FILE";
const CERT_KEY_VARIABLE: &str = "PALISADE_CERT_KEY_FILE";
const SERVER_NAME_VARIABLE: &str = "PALISADE_SERVER_NAME";

/// The flags of TLS and of the login. Only a connection to a cluster reads their files and
/// variables.
#[derive(Clone, Debug, Args)]
#[group(id = "credentials")]
pub(crate) struct Credentials {
    #[arg(long, value_name = "FILE", display_order = 101, help = format!(
        "Use TLS, and trust the authorities in this PEM file [default: ${CA_VARIABLE}]"
    ))]
    ca_file: Option<PathBuf>,
    #[arg(long, value_name = "HOST", display_order = 101, help = format!(
        "Host for which the certificates at --connect must be valid, such as behind a forwarded \
         port [default: ${SERVER_NAME_VARIABLE}, then the host of each address]"
    ))]
    server_name: Option<String>,
    #[arg(long, value_name = "FILE", display_order = 101, help = format!(
        "File with a key from `palisade key derive`, for a cluster that has a secret \
         [default: ${KEY_VARIABLE}]"
    ))]
    key_file: Option<PathBuf>,
    #[arg(long, value_name = "FILE", display_order = 101, help = format!(
        "Log in with a token from `palisade user token` [default: ${TOKEN_VARIABLE}]"
    ))]
    token_file: Option<PathBuf>,
    #[arg(long, value_name = "FILE", display_order = 101, help = format!(
        "Log in with the certificate of a user [default: ${CERT_VARIABLE}]"
    ))]
    cert_file: Option<PathBuf>,
    #[arg(long, value_name = "FILE", display_order = 101, help = format!(
        "The private key of that certificate [default: ${CERT_KEY_VARIABLE}]"
    ))]
    cert_key_file: Option<PathBuf>,
}

/// The files of one credential.
enum Login {
    Anonymous,
    Key(PathBuf),
    Token(PathBuf),
    Certificate { cert_file: PathBuf, key_file: PathBuf },
}

impl Credentials {
    /// Returns true if any of the flags was given.
    pub(crate) fn is_given(&self) -> bool {
        let Self { ca_file, server_name, key_file, token_file, cert_file, cert_key_file } = self;
        let files = [ca_file, key_file, token_file, cert_file, cert_key_file];
        server_name.is_some() || files.into_iter().any(Option::is_some)
    }

    /// Returns a builder with these credentials, and with the default time limit.
    pub(crate) fn builder(&self) -> Result<ClientBuilder, Failure> {
        let tls = self.tls()?;
        let builder = tls.iter().cloned().fold(ClientBuilder::new(), ClientBuilder::tls);
        match self.login()? {
            Login::Anonymous => Ok(builder),
            Login::Key(file) => Ok(builder.key(Kind::Key.read(&file)?)),
            Login::Token(file) => {
                let token = Kind::Token.read(&file)?;
                tls.map(|_| builder.token(token)).ok_or_else(|| needs_tls("a token"))
            }
            Login::Certificate { cert_file, key_file } => {
                Kind::Certificate.check(&cert_file)?;
                Kind::PrivateKey.check(&key_file)?;
                let tls = tls.ok_or_else(|| needs_tls("a certificate"))?;
                Ok(builder.tls(tls.certificate_files(cert_file, key_file)))
            }
        }
    }

    /// Returns the key with which the command logs in, or `None` if it does not log in.
    pub(crate) fn required_key(&self) -> Result<Option<AccessKey>, Failure> {
        match self.login()? {
            Login::Anonymous => Ok(None),
            Login::Key(file) => Kind::Key.read(&file).map(Some),
            _ => Err(usage("no user may do this: name the admin key with --key-file")),
        }
    }

    /// Returns the certificate with which the command logs in, if it does so.
    pub(crate) fn cert_file(&self) -> Option<PathBuf> {
        match self.login() {
            Ok(Login::Certificate { cert_file, .. }) => Some(cert_file),
            _ => None,
        }
    }

    /// Returns the file of the trusted authorities, or `None` if the command uses no TLS.
    pub(crate) fn ca_file(&self) -> Option<PathBuf> {
        self.ca_file.clone().or_else(|| path_in(CA_VARIABLE))
    }

    fn tls(&self) -> Result<Option<TlsOptions>, Failure> {
        let from_variable = || Some(variable(SERVER_NAME_VARIABLE)?.to_string_lossy().into_owned());
        let server_name = self.server_name.clone().or_else(from_variable);
        let Some(ca_file) = self.ca_file() else {
            return server_name.map_or(Ok(None), |_| Err(needs_tls("a server name")));
        };
        Kind::Certificate.check(&ca_file)?;
        let tls = TlsOptions::ca_file(ca_file);
        Ok(Some(match server_name {
            Some(name) => tls.server_name(name),
            None => tls,
        }))
    }

    /// Chooses the credential. A flag hides the variables of the other kinds.
    fn login(&self) -> Result<Login, Failure> {
        let has_certificate = self.cert_file.is_some() || self.cert_key_file.is_some();
        match (&self.key_file, &self.token_file, has_certificate) {
            (None, None, false) => self.login_from_variables(),
            (Some(file), None, false) => Ok(Login::Key(file.clone())),
            (None, Some(file), false) => Ok(Login::Token(file.clone())),
            (None, None, true) => self.certificate(),
            // clap finds no conflict between flags before and after a subcommand.
            _ => Err(usage("give only one of --key-file, --token-file and --cert-file")),
        }
    }

    fn login_from_variables(&self) -> Result<Login, Failure> {
        let names = [KEY_VARIABLE, TOKEN_VARIABLE, CERT_VARIABLE];
        match names.map(path_in) {
            [None, None, None] => Ok(Login::Anonymous),
            [Some(file), None, None] => Ok(Login::Key(file)),
            [None, Some(file), None] => Ok(Login::Token(file)),
            [None, None, Some(_)] => self.certificate(),
            _ => {
                let set: Vec<_> = names.into_iter().filter(|it| variable(it).is_some()).collect();
                Err(Failure::Usage(format!(
                    "{} each name a credential: keep one of them, or choose with a flag",
                    set.join(" and ")
                )))
            }
        }
    }

    fn certificate(&self) -> Result<Login, Failure> {
        let file = |given: &Option<PathBuf>, flag, name| {
            given.clone().or_else(|| path_in(name)).ok_or_else(|| {
                Failure::Usage(format!("a login with a certificate also needs {flag} or {name}"))
            })
        };
        Ok(Login::Certificate {
            cert_file: file(&self.cert_file, "--cert-file", CERT_VARIABLE)?,
            key_file: file(&self.cert_key_file, "--cert-key-file", CERT_KEY_VARIABLE)?,
        })
    }
}

/// Returns the value of a variable. An empty one counts as unset.
fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

fn path_in(name: &str) -> Option<PathBuf> {
    variable(name).map(PathBuf::from)
}

fn needs_tls(subject: &str) -> Failure {
    Failure::Usage(format!(
        "{subject} needs TLS: name the cluster's authority with --ca-file or {CA_VARIABLE}"
    ))
}
