//! The limits of users and of source addresses.
