//! TLS at the ports of nodes.
