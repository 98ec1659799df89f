//! Finds the limits of each login, and counts the connections of each user.

use std::{
    collections::BTreeMap,
    rc::{Rc, Weak},
};

use palisade_wire::LoginRefusal;

use super::{
    login::{Claim, Login},
    places::Priority,
    source::Source,
};
use crate::{
    config::access::{LimitsConfig, limit_of},
    quota::{Account, Quota},
};

/// The default of `in_flight_bytes_per_user`: an eighth of a shard's room for answers.
const DEFAULT_USER_BYTES: u64 = 32 << 20;

/// The name of a user, or `None` for the holders of the client key.
type UserName = Option<String>;

/// Counts as one connection of its user until it is dropped.
pub(crate) type Seat = Rc<()>;

/// The users and addresses that have connections or pending requests at a shard.
#[derive(Debug)]
pub(super) struct Accounts {
    of_keys: LimitsConfig,
    of_users: LimitsConfig,
    seats: Registry<UserName, ()>,
    users: Registry<UserName, Account>,
    addresses: Registry<Source, Account>,
}

impl Accounts {
    pub(super) fn new(limits: LimitsConfig, port_limit: usize) -> Self {
        let mut of_users = limits;
        of_users.connections_per_user.get_or_insert(port_limit.div_ceil(4) as u64);
        of_users.in_flight_bytes_per_user.get_or_insert(DEFAULT_USER_BYTES);
        Self {
            of_keys: limits,
            of_users,
            seats: Registry(BTreeMap::new()),
            users: Registry(BTreeMap::new()),
            addresses: Registry(BTreeMap::new()),
        }
    }

    /// Takes one of the user's connections, or fails with [`LoginRefusal::UserLimit`].
    pub(super) fn seat(&mut self, login: &Login) -> Result<Seat, LoginRefusal> {
        let Some(limit) = limit_of(self.limits(login).connections_per_user) else {
            return Ok(Seat::default());
        };
        let seat = self.seats.share(login.actor.user.clone(), Seat::default);
        if Rc::strong_count(&seat) > limit { Err(LoginRefusal::UserLimit) } else { Ok(seat) }
    }

    pub(super) fn quota(&mut self, login: &Login, source: Source) -> Quota {
        let limits = self.limits(login);
        Quota {
            of_user: limit_of(limits.in_flight_bytes_per_user)
                .map(|bytes| self.users.share(login.actor.user.clone(), || Account::new(bytes))),
            of_address: limit_of(limits.in_flight_bytes_per_address)
                .map(|bytes| self.addresses.share(source, || Account::new(bytes))),
        }
    }

    /// Forgets the users and addresses that have left.
    pub(super) fn prune(&mut self) {
        self.seats.prune();
        self.users.prune();
        self.addresses.prune();
    }

    /// Returns the limits of a login, in which `None` means no limit.
    fn limits(&self, login: &Login) -> LimitsConfig {
        match login.claim {
            _ if login.priority() == Priority::Administrator => LimitsConfig::default(),
            Claim::Anonymous => LimitsConfig {
                connections_per_user: None,
                in_flight_bytes_per_user: None,
                ..self.of_keys
            },
            Claim::ClientKey | Claim::AdminKey => self.of_keys,
            Claim::Token(_) | Claim::Certificate(_) => self.of_users,
        }
    }
}

/// Values that live as long as they are shared.
#[derive(Debug)]
struct Registry<K, V>(BTreeMap<K, Weak<V>>);

impl<K: Ord, V> Registry<K, V> {
    fn share(&mut self, key: K, create: impl FnOnce() -> Rc<V>) -> Rc<V> {
        let entry = self.0.entry(key).or_default();
        let value = entry.upgrade().unwrap_or_else(create);
        *entry = Rc::downgrade(&value);
        value
    }

    fn prune(&mut self) {
        self.0.retain(|_, value| value.strong_count() > 0);
    }
}
