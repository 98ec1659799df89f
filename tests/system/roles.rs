//! What programs can do and see with the rights of a role.
