//! TLS and tokens at the HTTP port.
