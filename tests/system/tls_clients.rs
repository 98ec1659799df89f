//! Clients over TLS: captures, the change-over and a rotation.
