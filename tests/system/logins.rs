//! Logins, revocations and the audit log.
