//! The sessions of one process.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use palisade_access::SessionViewer;
use palisade_wire::{SessionReply, SessionRequest, SqlSession};
use parking_lot::Mutex;

use super::record::Activity;

/// The sessions in one answer, at most. Each takes up to 20 KiB, and usually 200 bytes.
const PAGE_SESSIONS: usize = 128;

/// The sessions of all threads, by their process ids. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SessionList(Arc<Mutex<BTreeMap<u32, Arc<Activity>>>>);

/// Keeps a session in a list until it is dropped.
pub(crate) struct Membership(SessionList, u32);

impl SessionList {
    pub(crate) fn add(&self, activity: Arc<Activity>) -> Membership {
        let process_id = activity.admission.process_id;
        self.0.lock().insert(process_id, activity);
        Membership(self.clone(), process_id)
    }

    /// Carries out a request, as far as its sender may.
    pub fn answer(&self, request: SessionRequest, viewer: SessionViewer<'_>) -> SessionReply {
        match request {
            SessionRequest::List { after } => {
                let mut sessions = self.seen_by(viewer, after, PAGE_SESSIONS + 1);
                let has_more = sessions.len() > PAGE_SESSIONS;
                sessions.truncate(PAGE_SESSIONS);
                SessionReply::Listed { sessions, has_more }
            }
            SessionRequest::Cancel { process_id, secret } if self.cancel(process_id, secret) => {
                SessionReply::Signalled
            }
            SessionRequest::Cancel { .. } => SessionReply::NotFound,
            SessionRequest::Signal { process_id, terminates } => {
                self.signal(process_id, terminates, viewer)
            }
        }
    }

    /// Cancels the statement of a session, if that runs one. Returns false if none has this key.
    pub fn cancel(&self, process_id: u32, secret: u32) -> bool {
        let found = self.get(process_id).filter(|known| known.admission.secret == Some(secret));
        found.inspect(|activity| activity.cancel()).is_some()
    }

    fn signal(&self, process_id: u32, terminates: bool, viewer: SessionViewer<'_>) -> SessionReply {
        let Some(activity) = self.get(process_id).filter(|known| known.admission.secret.is_some())
        else {
            return SessionReply::NotFound;
        };
        if !activity.takes_signals_of(viewer) {
            return SessionReply::Denied;
        }
        if terminates {
            activity.termination.notify_one();
        } else {
            activity.cancel();
        }
        SessionReply::Signalled
    }

    /// Returns the first sessions after a process id, without those that a viewer may not see.
    pub(crate) fn seen_by(
        &self,
        viewer: SessionViewer<'_>,
        after: u32,
        limit: usize,
    ) -> Vec<SqlSession> {
        let all = self.0.lock();
        let later = all.range((Bound::Excluded(after), Bound::Unbounded));
        later.filter_map(|(_, activity)| activity.seen_by(viewer)).take(limit).collect()
    }

    fn get(&self, process_id: u32) -> Option<Arc<Activity>> {
        self.0.lock().get(&process_id).cloned()
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}
