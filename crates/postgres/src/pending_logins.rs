//! Limits the connections of a thread that have not logged in.
//!
//! A new one displaces the oldest. So clients that only hold their sockets keep no login out.

use std::{cell::RefCell, collections::VecDeque};

use tokio::sync::oneshot;

#[derive(Debug)]
pub(crate) struct PendingLogins {
    /// The oldest first. The receiver of one that has ended is dropped.
    places: RefCell<VecDeque<oneshot::Sender<()>>>,
    limit: usize,
}

impl PendingLogins {
    pub(crate) fn new(limit: usize) -> Self {
        Self { places: RefCell::default(), limit }
    }

    /// Takes a place until the returned future is dropped. That ends if the place is lost.
    pub(crate) fn enter(&self) -> impl Future<Output = ()> + use<> {
        let (mut places, (place, displaced)) = (self.places.borrow_mut(), oneshot::channel());
        if places.len() >= self.limit {
            places.retain(|place| !place.is_closed());
        }
        if places.len() >= self.limit {
            places.pop_front();
        }
        places.push_back(place);
        async { _ = displaced.await }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn oldest_login_is_displaced_unless_another_one_has_ended() {
        let logins = PendingLogins::new(2);
        let [mut oldest, ended] = [(); 2].map(|()| logins.enter().boxed());
        drop(ended);
        let mut newer = logins.enter().boxed();
        assert_eq!(oldest.as_mut().now_or_never(), None);
        let _newest = logins.enter();
        assert_eq!([oldest.now_or_never(), newer.as_mut().now_or_never()], [Some(()), None]);
    }
}
