//! Clients over TLS: refusals, tunnels, captures, the change-over and a rotation.

mod benchmarks;
mod capture;
mod changes;
mod refusals;
mod tunnels;
