//! Every kind of request against every kind of grant.
