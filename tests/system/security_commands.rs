//! The commands for certificates, users and roles.
