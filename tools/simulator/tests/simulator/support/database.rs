//! A simulated cluster behind the [`BlockingClient`] of production. Its calls run the cluster.

use std::{cell::RefCell, sync::Arc};

use palisade_client::{BlockingClient, ClientError, ClientOptions, Command, InProcess, Rejection};
use palisade_clock::Timestamp;
use palisade_router::{Call, Chunking, ScanSpan};
use palisade_simulator::World;
use palisade_sync::Submission;
use palisade_wire::{Outcome, ReadKind};

use super::client::Client;

thread_local! {
    /// A world can't move between threads, which a database of a client must.
    static CLUSTER: RefCell<Option<(World, Client)>> = const { RefCell::new(None) };
}

/// Gets of this key are refused, as by a node that checks rights.
pub(crate) const FORBIDDEN_KEY: &[u8] = b"\xf0forbidden";

#[derive(Debug)]
struct Simulated;

/// Makes a world the cluster of this thread, and returns a client of it.
pub(crate) fn connect(mut world: World) -> BlockingClient {
    let router = Client::connect(&mut world, Chunking::default());
    CLUSTER.set(Some((world, router)));
    let (database, options) = (Arc::new(Simulated), ClientOptions::default());
    palisade_client::Client::in_process(database, Arc::default(), options).unwrap().into()
}

/// Acts on the cluster of this thread.
pub(crate) fn with_world<T>(act: impl FnOnce(&mut World) -> T) -> T {
    CLUSTER.with_borrow_mut(|cluster| act(&mut cluster.as_mut().expect("it is connected").0))
}

/// Returns the number of the client's requests in which the range of a key has taken part.
pub(crate) fn requests_to(key: &[u8]) -> u64 {
    CLUSTER.with_borrow(|cluster| {
        let (world, router) = cluster.as_ref().expect("it is connected");
        router.requests.get(&world.range_of(key)).copied().unwrap_or_default()
    })
}

impl InProcess for Simulated {
    fn get(&self, _: &[u8], _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn page(&self, _: &ScanSpan, _: ReadKind, _: bool) -> Option<Outcome> {
        None
    }

    fn keep_versions(&self, _: Timestamp) {}

    fn call(&self, command: Command) -> Result<Outcome, ClientError> {
        if matches!(&command.call, Call::Get { key, .. } if key == FORBIDDEN_KEY) {
            return Err(ClientError::Rejected(Rejection::NotPermitted));
        }
        CLUSTER.with_borrow_mut(|cluster| {
            let (world, router) = cluster.as_mut().expect("it is connected");
            let id = router.start_call(world, command.call);
            loop {
                match router.ended.remove(&id) {
                    Some((result, _)) => return result.map_err(ClientError::of_router),
                    None => router.step(world),
                }
            }
        })
    }

    fn submit(&self, command: Command) -> Submission<Result<Outcome, ClientError>> {
        let is_rollback = matches!(command.call, Call::Rollback(_));
        assert!(is_rollback, "a script waits for each call, and not for {command:?}");
        Submission::ready(self.call(command))
    }

    fn close(&self) -> Result<(), ClientError> {
        Ok(())
    }
}
