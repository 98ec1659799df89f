//! Durable sagas with compensation: see [`Saga`].

mod builder;
mod handle;
mod progress;
mod runner;
mod step;
mod store;

pub use builder::SagaBuilder;
pub use handle::Saga;
pub use progress::{SagaState, SagaStatus};
pub use step::{MAX_DATA_BYTES, MAX_STEPS, StepContext, StepError, StepFuture};
