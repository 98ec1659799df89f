//! The beginning of a connection: TLS, the password, and the settings.

use std::{rc::Rc, sync::Arc, time::Duration};

use palisade_access::Grant;
use palisade_client::{Client, Token, UsersError};
use palisade_sql::{Code, Error, Session, Settings, default_settings};
use tokio::{sync::watch, time::timeout};
use tokio_rustls::TlsAcceptor;

use crate::{
    account::Account,
    connections::{Owner, Registration},
    requests::{Request, violation},
    socket::SharedSocket,
    stream::{Stream, lost},
    worker::{TlsSource, Worker},
};

/// The time for the messages of a client, and then for the answers of the store.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15);

/// The first byte of a client that begins with TLS. No length of a message begins with it.
const TLS_HANDSHAKE: u8 = 0x16;

const STORE_IS_SILENT: &str = "the store does not answer: a range of the catalog has no quorum, or \
    is busy. See `palisade status`";

/// A client that was admitted.
pub(crate) struct Login {
    pub(crate) session: Session,
    pub(crate) account: Rc<Account>,
    pub(crate) registration: Registration,
    /// A shutdown waits until this is dropped.
    pub(crate) is_stopping: watch::Receiver<bool>,
}

/// What a client has stated.
struct Startup {
    user: String,
    token: Option<Token>,
    database: String,
    settings: Settings,
}

/// Returns `None` for a connection that has only cancelled a statement.
pub(crate) async fn log_in(
    stream: &mut Stream,
    socket: &SharedSocket,
    worker: &Worker,
) -> Result<Option<Login>, Error> {
    let displaced = worker.pending_logins.enter();
    let too_late = |message| Error::new(Code::CannotConnect, message);
    let steps = async {
        let startup = timeout(LOGIN_TIMEOUT, read_startup(stream, socket, worker)).await;
        let startup = startup.map_err(|_| too_late("the client has not completed its login"))??;
        let Some(mut startup) = startup else { return Ok(None) };
        startup.settings.addresses = socket.addresses();
        let login = timeout(LOGIN_TIMEOUT, admit(startup, worker)).await;
        login.map_err(|_| too_late(STORE_IS_SILENT))?.map(Some)
    };
    tokio::select! {
        login = steps => login,
        () = displaced => {
            Err(Error::new(Code::TooManyConnections, "too many clients are logging in"))
        }
    }
}

async fn admit(startup: Startup, worker: &Worker) -> Result<Login, Error> {
    let Startup { user, token, database, settings } = startup;
    refuse_if_stopping(*worker.is_stopping.borrow())?;
    let (client, owner) = match &token {
        Some(token) => authenticate(worker, user, token).await?,
        None => (worker.client(None).await?, Owner::Unknown),
    };
    let account = worker.account(token.as_ref(), client).await?;
    let registration = worker.connections.register(owner)?;
    let session =
        Session::open(account.store.clone(), &database, settings, registration.admission()).await?;
    // Either the shutdown sees this receiver, or the receiver sees the shutdown.
    let is_stopping = worker.is_stopping.subscribe();
    refuse_if_stopping(*is_stopping.borrow())?;
    Ok(Login { session, account, registration, is_stopping })
}

fn refuse_if_stopping(is_stopping: bool) -> Result<(), Error> {
    if is_stopping {
        return Err(Error::new(Code::CannotConnect, "the database system is shutting down"));
    }
    Ok(())
}

/// Runs the handshake of TLS. Returns true if the client has named the protocol by ALPN.
async fn start_tls(stream: &mut Stream, tls: &TlsSource) -> Result<bool, Error> {
    let mut config = (*tls()).clone();
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    let handshake = TlsAcceptor::from(Arc::new(config)).accept(stream.take_socket()?);
    let encrypted = handshake.await.map_err(|error| lost(&error))?;
    let has_named_protocol = encrypted.get_ref().1.alpn_protocol().is_some();
    stream.set_socket(Box::new(encrypted));
    Ok(has_named_protocol)
}

async fn read_startup(
    stream: &mut Stream,
    socket: &SharedSocket,
    worker: &Worker,
) -> Result<Option<Startup>, Error> {
    let mut is_encrypted = false;
    if let Some(tls) = &worker.options.tls
        && socket.peek().await.map_err(|error| lost(&error))? == Some(TLS_HANDSHAKE)
    {
        // Without ALPN, this could be a connection that was meant for another port.
        if !start_tls(stream, tls).await? {
            return Err(violation("direct TLS needs the ALPN protocol \"postgresql\""));
        }
        is_encrypted = true;
    }
    // A client may ask for each kind of encryption once.
    for _ in 0..3 {
        let body = stream.take_first().await?;
        match (Request::decode(None, &body)?, &worker.options.tls) {
            (Request::Encrypt { is_tls: true }, Some(tls)) if !is_encrypted => {
                stream.replies.bytes.push(b'S');
                stream.flush().await?;
                start_tls(stream, tls).await?;
                is_encrypted = true;
            }
            (Request::Encrypt { .. }, _) => stream.replies.bytes.push(b'N'),
            (Request::Cancel { process_id, secret }, _) => {
                worker.cancel(process_id, secret).await;
                return Ok(None);
            }
            (Request::Startup { minor_version, parameters }, _) => {
                let options = Vec::from_iter(
                    parameters.iter().map(|it| it.0).filter(|name| name.starts_with("_pq_.")),
                );
                if minor_version > 0 || !options.is_empty() {
                    stream.replies.negotiate(&options);
                }
                return start(stream, worker, &parameters, is_encrypted).await.map(Some);
            }
            _ => unreachable!("the others have a tag"),
        }
    }
    Err(violation("too many requests for encryption"))
}

async fn start(
    stream: &mut Stream,
    worker: &Worker,
    parameters: &[(&str, &str)],
    is_encrypted: bool,
) -> Result<Startup, Error> {
    let get = |name| parameters.iter().find(|it| it.0 == name && !it.1.is_empty()).map(|it| it.1);
    let user = get("user").ok_or_else(|| {
        Error::new(Code::InvalidAuthorization, "no user name specified in startup packet")
    })?;
    let token = match worker.needs_token() {
        false => None,
        true if is_encrypted => Some(read_token(stream, user).await?),
        true => {
            return Err(Error::new(
                Code::InvalidAuthorization,
                "a login needs TLS: connect with sslmode=verify-full",
            ));
        }
    };
    let mut settings = default_settings(user);
    for &(name, value) in parameters {
        match name {
            "user" | "database" => {}
            "options" => set_options(&mut settings, value)?,
            "replication" => {
                return Err(Error::new(
                    Code::NotSupported,
                    "a connection for replication is not supported",
                ));
            }
            _ if name.starts_with("_pq_.") => {}
            _ => settings.set(name, value)?,
        }
    }
    let database = get("database").unwrap_or(user).to_owned();
    Ok(Startup { user: user.to_owned(), token, database, settings })
}

async fn read_token(stream: &mut Stream, user: &str) -> Result<Token, Error> {
    stream.replies.request_password();
    let (tag, body) = stream.take().await?;
    let Request::Password(password) = Request::decode(Some(tag), &body)? else {
        return Err(violation("expected a password"));
    };
    password.trim().parse().map_err(|_| wrong_password(user))
}

async fn authenticate(
    worker: &Worker,
    user: String,
    token: &Token,
) -> Result<(Client, Owner), Error> {
    let client = worker.client(Some(token)).await.map_err(|error| {
        if error.code == Code::InvalidPassword { wrong_password(&user) } else { error }
    })?;
    match client.internal().whoami().await {
        Ok(identity) if identity.user.as_ref() == Some(&user) => {
            let administers = identity.grants.contains(&Grant::Administer);
            Ok((client, if administers { Owner::Administrator } else { Owner::User(user) }))
        }
        Err(UsersError::Client(error)) if error.is_retryable() => {
            Err(Error::new(Code::CannotConnect, error.to_string()))
        }
        _ => Err(wrong_password(&user)),
    }
}

fn wrong_password(user: &str) -> Error {
    let message = format!(
        "password authentication failed for user \"{user}\": the password is a token from \
         `palisade user token`"
    );
    Error::new(Code::InvalidPassword, message)
}

/// Applies a text such as `-c search_path=a --statement-timeout=5s`. A backslash escapes a space.
fn set_options(settings: &mut Settings, options: &str) -> Result<(), Error> {
    let options = options.replace("\\ ", "\0");
    let mut words = options.split_ascii_whitespace();
    while let Some(word) = words.next() {
        let setting = if word == "-c" {
            words.next()
        } else {
            word.strip_prefix("-c").or(word.strip_prefix("--"))
        };
        let Some((name, value)) = setting.and_then(|it| it.split_once('=')) else {
            return Err(Error::new(
                Code::NotSupported,
                format!("the option {word} is not supported"),
            ));
        };
        settings.set(&name.replace('-', "_"), &value.replace('\0', " "))?;
    }
    Ok(())
}
