//! The live members of a group of programs.

use std::marker::PhantomData;

use palisade_client::{Bytes, BytesLike, Client, Commit};

use super::{
    claim::Claim,
    error::RecipeError,
    holding::Holding,
    mirror::{Announcement, Claims, Mirror, read_claims},
    namespace::{Namespace, check_length},
    recipe_client::RecipeClient,
    shared_lease::SharedLease,
};
use crate::names::Tag;

/// Precedes the id of a member in its key.
const MEMBER: &[u8] = b"m";

/// A group that programs share by its name. A member stays until it leaves, or its lease ends.
///
/// Listing and following need no lease, and only the right to read. Both load all members.
///
/// # Examples
///
/// ```
/// # use std::time::Duration; use palisade::{*, recipes::membership::*};
/// # let db = open_blocking("mem:")?;
/// let workers = Membership::new(&db, "workers")?;
/// let registration = workers.join("w1", "10.0.0.7:80", db.lease(Duration::from_secs(10))?)?;
/// let mut watch = workers.follow()?;
/// assert_eq!(watch.members()[0].value, "10.0.0.7:80");
///
/// registration.leave()?;
/// assert_eq!(watch.next_changes()?, [MemberChange::Left { id: "w1".into() }]);
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Membership<C = Client> {
    db: C,
    namespace: Namespace,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its id, which no other member has.
    pub id: Bytes,
    /// The value with which it has joined.
    pub value: Bytes,
}

/// A change of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// A member has joined. It replaces any member with the same id.
    Joined(Member),
    /// A member has left, or its lease has ended.
    Left {
        /// Its id.
        id: Bytes,
    },
}

impl<C: RecipeClient> Membership<C> {
    /// Returns the group with this name. Reads and writes nothing.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`] for a name outside of its [limits](super).
    pub fn new(db: &C, name: &str) -> Result<Self, RecipeError> {
        Ok(Self { db: db.clone(), namespace: Namespace::new(Tag::Membership, name)? })
    }

    /// Adds a member. It replaces any member with the same id, whose [`Registration`] is then lost.
    /// So a program can change its value, or join again after a restart while its old lease lives.
    ///
    /// # Errors
    ///
    /// - [`RecipeError::InvalidArgument`]: the id is empty or has more than
    ///   [`MAX_NAME_BYTES`](super::MAX_NAME_BYTES), or the value has more than
    ///   [`MAX_ANNOUNCED_BYTES`](super::MAX_ANNOUNCED_BYTES).
    /// - [`RecipeError::Client`]: the commit has failed. If it takes effect after all, the member
    ///   is removed again. The same holds if the future is dropped.
    pub fn join(
        &self,
        id: impl BytesLike,
        value: impl BytesLike,
        lease: impl Into<SharedLease>,
    ) -> C::Reply<'_, Registration<C>> {
        let (id, value, lease) = (id.into_bytes_like(), value.into_bytes_like(), lease.into());
        C::reply(async move {
            check_length("the id", &id)?;
            let key = self.namespace.key(&[MEMBER, &id]);
            let mut claim =
                Claim::new(self.db.async_client(), &self.namespace, key, &value, lease)?;
            let version_ts = claim.write(Commit::new()).await?;
            Ok(Registration(Holding::new(claim, version_ts)))
        })
    }

    /// Returns the members at one timestamp, in the order of their ids.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidRow`], or the error of a scan.
    pub fn members(&self) -> C::Reply<'_, Vec<Member>> {
        C::reply(async {
            let claims =
                read_claims(self.db.async_client(), self.namespace.span(&[MEMBER])).await?;
            Ok(members_of(&self.namespace, &claims))
        })
    }

    /// Reads the members, and begins to follow their changes.
    ///
    /// # Errors
    ///
    /// As for [`Membership::members`].
    pub fn follow(&self) -> C::Reply<'_, MemberWatch<C>> {
        C::reply(async {
            let mirror =
                Mirror::open(self.db.async_client(), self.namespace.span(&[MEMBER])).await?;
            Ok(MemberWatch { mirror, namespace: self.namespace.clone(), client: PhantomData })
        })
    }
}

/// The place of one member in its group. It keeps its lease alive. Dropping it leaves the group, as
/// a [`LockGuard`](super::lock::LockGuard) releases its lock.
#[derive(Debug)]
#[must_use = "dropping the registration leaves the group"]
pub struct Registration<C: RecipeClient = Client>(Holding<C>);

impl<C: RecipeClient> Registration<C> {
    /// Waits until the member is replaced or removed, or its lease can no longer be known to hold.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::lost`](super::lock::LockGuard::lost).
    pub fn lost(&self) -> C::Reply<'_, ()> {
        self.0.lost()
    }

    /// Removes the member. A member that has replaced it stays.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::release`](super::lock::LockGuard::release).
    pub fn leave(self) -> C::Reply<'static, ()> {
        self.0.release()
    }
}

/// Follows the members of a group.
#[derive(Debug)]
pub struct MemberWatch<C = Client> {
    mirror: Mirror,
    namespace: Namespace,
    client: PhantomData<C>,
}

impl<C: RecipeClient> MemberWatch<C> {
    /// Returns the members after all changes that were returned, in the order of their ids.
    pub fn members(&self) -> Vec<Member> {
        members_of(&self.namespace, self.mirror.claims())
    }

    /// Waits for the next commit that changes the group, without a time limit and over failovers.
    /// Returns at least one change. A future that is dropped loses none.
    ///
    /// If the database no longer keeps the changes since the last call, it returns the differences
    /// to the current members. A member that has joined and left meanwhile is then not reported.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidRow`], or [`RecipeError::Client`] with an error that is not retryable.
    pub fn next_changes(&mut self) -> C::Reply<'_, Vec<MemberChange>> {
        C::reply(async {
            let changes = self.mirror.advance().await?;
            let changes = changes.iter().map(|(key, claim)| match claim {
                Some(claim) => MemberChange::Joined(member_of(&self.namespace, key, claim)),
                None => MemberChange::Left { id: id_of(&self.namespace, key) },
            });
            Ok(changes.collect())
        })
    }
}

fn members_of(namespace: &Namespace, claims: &Claims) -> Vec<Member> {
    claims.iter().map(|(key, claim)| member_of(namespace, key, claim)).collect()
}

fn member_of(namespace: &Namespace, key: &Bytes, claim: &Announcement) -> Member {
    Member { id: id_of(namespace, key), value: claim.value.clone() }
}

/// Returns the id in a key that begins with the prefix of the members.
fn id_of(namespace: &Namespace, key: &Bytes) -> Bytes {
    key.slice_ref(&namespace.rest(key)[MEMBER.len()..])
}
