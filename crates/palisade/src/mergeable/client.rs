//! The two kinds of client that a replica can use.

use futures_util::future::BoxFuture;
use palisade_client::{BlockingClient, Client, block_on};

use super::error::Error;
use crate::TableClient;

/// A [`Client`] or a [`BlockingClient`], as the database of a [`Replica`](super::Replica). Only
/// this crate implements it.
pub trait ReplicaClient: TableClient {
    /// `Result<T, Error>` for a blocking client, and a future of it for an asynchronous one.
    type Reply<'a, T>;

    /// Runs a call, which may block in an embedded database if the client is a blocking one.
    #[doc(hidden)]
    fn reply<'a, T>(call: BoxFuture<'a, Result<T, Error>>) -> Self::Reply<'a, T>;

    /// Runs a call of several databases, none of which may block the others.
    #[doc(hidden)]
    fn reply_concurrently<'a, T>(call: BoxFuture<'a, Result<T, Error>>) -> Self::Reply<'a, T>;
}

impl ReplicaClient for Client {
    type Reply<'a, T> = BoxFuture<'a, Result<T, Error>>;

    fn reply<'a, T>(call: BoxFuture<'a, Result<T, Error>>) -> Self::Reply<'a, T> {
        call
    }

    fn reply_concurrently<'a, T>(call: BoxFuture<'a, Result<T, Error>>) -> Self::Reply<'a, T> {
        call
    }
}

impl ReplicaClient for BlockingClient {
    type Reply<'a, T> = Result<T, Error>;

    fn reply<'a, T>(call: BoxFuture<'a, Result<T, Error>>) -> Self::Reply<'a, T> {
        block_on(call)
    }

    fn reply_concurrently<'a, T>(call: BoxFuture<'a, Result<T, Error>>) -> Self::Reply<'a, T> {
        futures_lite::future::block_on(call)
    }
}
