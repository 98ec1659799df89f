mod formats;
mod replacement;
mod sessions;
mod support;
