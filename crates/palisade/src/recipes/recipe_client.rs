//! One implementation of each call for asynchronous and for blocking callers.

use std::pin::Pin;

use futures_lite::future::block_on;
use palisade_client::{BlockingClient, Client};

use super::error::RecipeError;
use crate::TableClient;

/// A [`Client`] or a [`BlockingClient`], as the database of a recipe. Only this crate implements
/// it.
pub trait RecipeClient: TableClient<Transaction: Send> {
    /// `Result<T, RecipeError>` for a blocking client, and a future of it for an asynchronous one.
    /// The future is `Send`, and does nothing until it is polled.
    type Reply<'a, T>;

    /// Returns `call` as a future, or runs it on this thread.
    #[doc(hidden)]
    fn reply<'a, T>(
        call: impl Future<Output = Result<T, RecipeError>> + Send + 'a,
    ) -> Self::Reply<'a, T>;
}

impl RecipeClient for Client {
    type Reply<'a, T> = Pin<Box<dyn Future<Output = Result<T, RecipeError>> + Send + 'a>>;

    fn reply<'a, T>(
        call: impl Future<Output = Result<T, RecipeError>> + Send + 'a,
    ) -> Self::Reply<'a, T> {
        Box::pin(call)
    }
}

impl RecipeClient for BlockingClient {
    type Reply<'a, T> = Result<T, RecipeError>;

    fn reply<'a, T>(
        call: impl Future<Output = Result<T, RecipeError>> + Send + 'a,
    ) -> Self::Reply<'a, T> {
        // The client's own `block_on` runs the calls of an embedded database on this thread. An
        // idle watch would then never yield to the timer that limits a wait.
        block_on(call)
    }
}
