//! The client's side of an update.

use super::{PolicyChange, PolicyError, PolicyReply, PolicyRequest, PolicyUpdate};

/// Applies changes at most once. It has no I/O: the driver sends [`PolicyCall::request`] until it
/// has a reply, passes that to [`PolicyCall::receive`], and repeats both until there is a result.
///
/// # Examples
///
/// ```
/// use palisade_access::{PolicyCall, PolicyChange, PolicyReply, PolicyRequest};
///
/// let mut call = PolicyCall::new(42, vec![PolicyChange::AddUser { user: "ada".into() }])?;
/// assert_eq!(call.request(), PolicyRequest::Number);
/// assert_eq!(call.receive(PolicyReply::Number(7))?, None);
/// assert!(matches!(call.request(), PolicyRequest::Update(update) if update.base == 7));
/// assert_eq!(call.receive(PolicyReply::Updated(8))?, Some(8));
/// # Ok::<(), palisade_access::PolicyError>(())
/// ```
#[derive(Clone, Debug)]
pub struct PolicyCall {
    update: PolicyUpdate,
    has_base: bool,
}

impl PolicyCall {
    /// Begins a call. `id` must be random.
    ///
    /// # Errors
    ///
    /// As for [`PolicyUpdate::check`].
    pub fn new(id: u64, changes: Vec<PolicyChange>) -> Result<Self, PolicyError> {
        let update = PolicyUpdate { id, base: 0, changes };
        update.check()?;
        Ok(Self { update, has_base: false })
    }

    /// Returns the next request. If an update gets no reply, its outcome is unknown.
    pub fn request(&self) -> PolicyRequest {
        if self.has_base {
            PolicyRequest::Update(self.update.clone())
        } else {
            PolicyRequest::Number
        }
    }

    /// Takes in the reply to the latest request. Returns the number of the policy that the changes
    /// have produced, or `None` if another request is needed.
    ///
    /// # Errors
    ///
    /// Any [`PolicyError`] but a conflict. It ends the call.
    pub fn receive(&mut self, reply: PolicyReply) -> Result<Option<u64>, PolicyError> {
        match (reply, self.has_base) {
            (PolicyReply::Number(number), false)
            | (PolicyReply::Failed(PolicyError::Conflict { number }), true) => {
                (self.update.base, self.has_base) = (number, true);
                Ok(None)
            }
            (PolicyReply::Updated(number), true) => Ok(Some(number)),
            // The base came from a finalized cluster, so this shard lags. Another try may have run.
            (PolicyReply::Failed(PolicyError::NotFinalized), true) => Ok(None),
            (PolicyReply::Failed(error), _) => Err(error),
            _ => Err(PolicyError::Malformed),
        }
    }
}
