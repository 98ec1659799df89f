//! `palisade user` and `palisade role`. `docs/operating/users.md` describes them.

mod administrator;
mod certificates;
mod databases;
mod grants;
mod import;
mod listing;
pub(crate) mod role;
mod saved;
mod token;
pub(crate) mod user;
