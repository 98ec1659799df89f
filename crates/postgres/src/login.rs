//! The beginning of a connection: TLS, the password, and the settings.

use std::{rc::Rc, sync::Arc};

use palisade_client::Token;
use palisade_sql::{Code, Error, Settings, Store};
use tokio_rustls::TlsAcceptor;

use crate::{
    requests::{Request, violation},
    stream::{Stream, lost},
    worker::Worker,
};

pub(crate) struct Login {
    pub(crate) store: Rc<Store>,
    pub(crate) database: String,
    pub(crate) settings: Settings,
}

/// Returns `None` for a connection that has only cancelled a statement.
pub(crate) async fn log_in(stream: &mut Stream, worker: &Worker) -> Result<Option<Login>, Error> {
    let mut is_encrypted = false;
    // A client may ask for each kind of encryption once.
    for _ in 0..3 {
        let body = stream.take_first().await?;
        match (Request::decode(None, &body)?, &worker.options.tls) {
            (Request::Encrypt { is_tls: true }, Some(tls)) if !is_encrypted => {
                stream.replies.0.push(b'S');
                stream.flush().await?;
                let mut config = (*tls()).clone();
                config.alpn_protocols = vec![b"postgresql".to_vec()];
                let plain = std::mem::replace(stream, Stream::new(Box::new(tokio::io::empty())))
                    .into_socket()?;
                *stream = Stream::new(Box::new(
                    TlsAcceptor::from(Arc::new(config))
                        .accept(plain)
                        .await
                        .map_err(|error| lost(&error))?,
                ));
                is_encrypted = true;
            }
            (Request::Encrypt { .. }, _) => stream.replies.0.push(b'N'),
            (Request::Cancel { process_id, secret }, _) => {
                worker.connections.cancel(process_id, secret);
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
) -> Result<Login, Error> {
    let get = |name| parameters.iter().find(|it| it.0 == name && !it.1.is_empty()).map(|it| it.1);
    let user = get("user").ok_or_else(|| {
        Error::new(Code::InvalidAuthorization, "no user name specified in startup packet")
    })?;
    let store = match worker.needs_token() {
        false => worker.store(None).await?,
        true if is_encrypted => authenticate(stream, worker, user).await?,
        true => {
            return Err(Error::new(
                Code::InvalidAuthorization,
                "a login needs TLS: connect with sslmode=verify-full",
            ));
        }
    };
    let mut settings = Settings::new(user);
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
    Ok(Login { store, database: get("database").unwrap_or(user).to_owned(), settings })
}

async fn authenticate(
    stream: &mut Stream,
    worker: &Worker,
    user: &str,
) -> Result<Rc<Store>, Error> {
    stream.replies.request_password();
    let (tag, body) = stream.take().await?;
    let Request::Password(password) = Request::decode(Some(tag), &body)? else {
        return Err(violation("expected a password"));
    };
    let refused = || {
        Error::new(
            Code::InvalidPassword,
            format!(
                "password authentication failed for user \"{user}\": the password is a token \
                 from `palisade user token`"
            ),
        )
    };
    let token = password.trim().parse::<Token>().map_err(|_| refused())?;
    let store = worker
        .store(Some(token))
        .await
        .map_err(|error| if error.code == Code::InvalidPassword { refused() } else { error })?;
    match store.client().internal().whoami().await {
        Ok(identity) if identity.user.as_deref() == Some(user) => Ok(store),
        Err(palisade_client::UsersError::Client(error)) if error.is_retryable() => {
            Err(Error::new(Code::CannotConnect, error.to_string()))
        }
        _ => Err(refused()),
    }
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
