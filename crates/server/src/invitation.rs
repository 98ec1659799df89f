//! Invitations, with which a new node gets the secret and the settings of a cluster.
//!
//! ```text
//! `node token`   stores the invitation under the node's number, sealed with the admin key and a
//!                new key
//!                prints the new key and a ticket: the same key, sealed with the admin key
//! `join`         GET /join/TICKET  ──▶  the node opens the ticket, and then the invitation
//!                the welcome, sealed with the key  ◀──
//! ```
//!
//! Invariants:
//! - Only the admin key makes a ticket. A writer of all keys can neither forge an invitation nor
//!   read one, and only an administrator can write one back.
//! - A ticket is refused once it has expired, its invitation is erased, or its node was added.

use std::time::{Duration, SystemTime};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use palisade_client::ClientError;
use palisade_encryption::{Cipher, EncryptionKey, NoEntropy, TRAILER_BYTES};
use palisade_map::Endpoint;
use palisade_wire::{AccessKey, AccessRole, ClusterSecret, INVITATION_PREFIX, NodeId};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sha2::{Digest, Sha256};
use thiserror::Error;

use crate::{Config, web::Access};

const READ_TIMEOUT: Duration = Duration::from_secs(4);

/// A message that is encrypted and authenticated, as text that fits into a URL.
pub trait Sealed: Serialize + DeserializeOwned {
    /// Tells the kinds of messages apart, and their formats.
    const CONTEXT: &[u8];

    /// Encrypts the message.
    ///
    /// # Errors
    ///
    /// The system has no randomness.
    fn seal(&self, key: &[u8; 32]) -> Result<String, NoEntropy> {
        let mut bytes = postcard::to_vec(self).expect("a message always encodes");
        bytes.extend([0; TRAILER_BYTES]);
        Cipher::new(&EncryptionKey::from_bytes(*key))
            .encryptor()?
            .encrypt(Self::CONTEXT, &mut bytes);
        Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
    }

    /// Returns `None` for a message that was changed, or sealed with another key.
    fn open(text: &[u8], key: &[u8; 32]) -> Option<Self> {
        let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let cipher = Cipher::new(&EncryptionKey::from_bytes(*key));
        postcard::from_bytes(cipher.decrypt(Self::CONTEXT, &mut bytes)?).ok()
    }
}

/// The proof that an administrator has invited a node.
#[derive(Serialize, Deserialize)]
pub struct Ticket {
    /// The number that is reserved for it.
    pub node: NodeId,
    /// The end of the invitation.
    pub expires_at: SystemTime,
    /// Seals the welcome.
    pub key: [u8; 32],
}

/// The choices of the administrator for a new node.
#[derive(Serialize, Deserialize)]
pub struct Invitation {
    /// Its host, and its first port for clients.
    pub address: Endpoint,
    /// Empty for none.
    pub zone: String,
    /// The node that is drained and removed once it has joined.
    pub replaces: Option<NodeId>,
    /// Its certificate and its private key, as PEM.
    pub certificate: Option<[String; 2]>,
}

/// The answer to a valid ticket.
#[derive(Serialize, Deserialize)]
pub struct Welcome {
    /// The number of the new node.
    pub node: NodeId,
    /// The stored invitation.
    pub invitation: Invitation,
    /// The configuration of the node that answers, as TOML.
    pub config: String,
    /// The text of the cluster's secret.
    pub secret: Option<String>,
    /// The authorities that the node which answers trusts, as PEM.
    pub authorities: Option<String>,
}

impl Sealed for Ticket {
    const CONTEXT: &[u8] = b"ticket 1";
}

impl Sealed for Invitation {
    const CONTEXT: &[u8] = b"invitation 1";
}

impl Sealed for Welcome {
    const CONTEXT: &[u8] = b"welcome 1";
}

impl Ticket {
    /// Returns the key that seals tickets. In a cluster without a secret, all clients administer.
    pub fn sealing_key(admin: Option<&AccessKey>) -> [u8; 32] {
        Sha256::digest(format!("join {}", admin.map(AccessKey::expose).unwrap_or_default())).into()
    }
}

impl Invitation {
    /// Returns the key that seals it. A spent token alone must not open its copy in a feed.
    pub fn sealing_key(admin: Option<&AccessKey>, key: &[u8; 32]) -> [u8; 32] {
        Sha256::digest([Ticket::sealing_key(admin), *key].as_flattened()).into()
    }

    /// Returns the system key that reserves the number of a node, and holds its invitation. Its
    /// value is empty after a revocation.
    pub fn key_of(node: NodeId) -> Vec<u8> {
        [INVITATION_PREFIX, &node.0.to_be_bytes()].concat()
    }
}

#[derive(Debug, Error)]
pub(crate) enum JoinError {
    #[error("{0}")]
    Refused(&'static str),
    #[error("the cluster does not answer: {0}")]
    Client(#[from] ClientError),
    #[error("the node cannot send its settings: {0}")]
    Local(String),
}

/// Answers the tickets that reach this node.
pub(crate) struct Invitations {
    pub(crate) access: Access,
    pub(crate) config: std::sync::Arc<Config>,
    pub(crate) secrets: Vec<ClusterSecret>,
}

impl Invitations {
    /// Returns the number of the new node, and its sealed welcome.
    pub(crate) async fn redeem(&self, ticket: &str) -> Result<(NodeId, String), JoinError> {
        let Ticket { node, key, .. } = self.check(ticket).map_err(JoinError::Refused)?;
        let client = self.access.connect_local().await?.with_timeout(READ_TIMEOUT);
        let is_added = client.internal().fetch_topology().await?.ranges.node(node).is_some();
        let stored = client.get(Invitation::key_of(node)).await?.filter(|_| !is_added);
        let sealing_key = Invitation::sealing_key(self.admin_key().as_ref(), &key);
        let invitation = stored.and_then(|it| Invitation::open(&it.value, &sealing_key));
        let invitation = invitation.ok_or(JoinError::Refused("the token was used or revoked"))?;
        let sealed = self.welcome(node, invitation).and_then(|it| Ok(it.seal(&key)?));
        Ok((node, sealed.map_err(|error| JoinError::Local(error.to_string()))?))
    }

    fn admin_key(&self) -> Option<AccessKey> {
        self.secrets.first().map(|it| it.key(AccessRole::Admin))
    }

    fn check(&self, ticket: &str) -> Result<Ticket, &'static str> {
        // A key of the old secret must not reveal the new one.
        if self.secrets.len() > 1 {
            return Err("no node can join by a token while the cluster changes its secret");
        }

        match Ticket::open(ticket.as_bytes(), &Ticket::sealing_key(self.admin_key().as_ref())) {
            None => Err("the token was not made with the admin key of this cluster"),
            Some(ticket) if ticket.expires_at < SystemTime::now() => Err("the token has expired"),
            Some(ticket) => Ok(ticket),
        }
    }

    fn welcome(
        &self,
        node: NodeId,
        invitation: Invitation,
    ) -> Result<Welcome, Box<dyn std::error::Error>> {
        let authorities =
            self.config.tls.as_ref().map(|it| std::fs::read(&it.ca_file)).transpose()?;
        Ok(Welcome {
            node,
            invitation,
            config: toml::to_string(&*self.config)?,
            secret: self.secrets.first().map(ClusterSecret::expose),
            authorities: authorities.map(|it| encoding_rs::UTF_8.decode(&it).0.into_owned()),
        })
    }
}
