//! The messages between shards and between ranges, and their encodings.

pub(crate) mod catch_up_messages;
pub(crate) mod messages;
pub(crate) mod policy_messages;
pub(crate) mod range_messages;
