//! TLS 1.3 for nodes and clients.
