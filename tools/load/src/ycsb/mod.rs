//! The `CoreWorkload` of YCSB (Cooper et al., SoCC 2010), as its property files define it.
//!
//! A record is one value, in which its fields follow each other. Its key is `user` and the hash of
//! its number: record 0 is `user6284781860667377211`.
//!
//! Left out: fields of varying lengths, the exponential distribution, and `dataintegrity`.

mod operations;
mod zipfian;

pub(crate) use operations::Records;
