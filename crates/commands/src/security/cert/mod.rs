//! `palisade cert`. `docs/operating/tls.md` describes it.

pub(crate) mod command;
pub(crate) mod issuer;
mod renew;
pub(crate) mod show;
