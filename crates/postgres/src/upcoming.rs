//! The statements that a client has sent behind the one that runs.
//!
//! A look at them changes nothing. It ends at the first message that could change the meaning of a
//! later one, and at any error, which the message then reports in its turn.

use std::slice;

use palisade_sql::{Encoding, Portal};

use crate::{
    extended::Objects,
    requests::{Request, to_utf8},
};

#[derive(Clone)]
pub(crate) enum Upcoming<'a> {
    /// The rest of a simple query.
    Query(slice::Iter<'a, Portal>),
    Messages(Messages<'a>),
}

/// The messages of the extended protocol that have arrived.
#[derive(Clone)]
pub(crate) struct Messages<'a> {
    pub(crate) objects: &'a Objects,
    pub(crate) encoding: Encoding,
    /// True within `BEGIN`, where `Sync` ends no transaction.
    pub(crate) passes_sync: bool,
    /// The part of the input that it has looked at.
    pub(crate) seen_bytes: usize,
}

impl Upcoming<'_> {
    pub(crate) fn none() -> Self {
        Self::Query([].iter())
    }

    /// Returns false if [`Upcoming::next`] would certainly return `None`.
    pub(crate) fn may_have_next(&self, input: &[u8]) -> bool {
        match self {
            Self::Query(rest) => rest.len() > 0,
            // That is more than a `Sync`.
            Self::Messages(_) => input.len() > 5,
        }
    }

    /// Returns the next statement. `input` has the messages behind the present one.
    pub(crate) fn next(&mut self, input: &[u8]) -> Option<Portal> {
        match self {
            Self::Query(rest) => rest.next().cloned(),
            Self::Messages(messages) => messages.next(input),
        }
    }
}

impl Messages<'_> {
    /// Returns the next portal that is bound, and then executed.
    fn next(&mut self, input: &[u8]) -> Option<Portal> {
        let mut bound = None;
        loop {
            let (tag, body) = self.take(input)?;
            match Request::decode(Some(tag), &to_utf8(tag, body, self.encoding).ok()?).ok()? {
                Request::Bind { portal, statement, formats, values, .. } if bound.is_none() => {
                    let new = self.objects.new_portal(statement, formats, &values).ok()?;
                    bound = Some((portal.to_owned(), new.for_client(self.encoding)));
                }
                Request::Execute { portal: name, .. } => {
                    return bound.filter(|(own, _)| own == name).map(|(_, portal)| portal);
                }
                Request::Describe { .. } | Request::Flush => {}
                Request::Sync if self.passes_sync => {}
                _ => return None,
            }
        }
    }

    /// Returns the tag and the body of the next message, if all of it has arrived.
    fn take<'i>(&mut self, input: &'i [u8]) -> Option<(u8, &'i [u8])> {
        let (tag, rest) = input.get(self.seen_bytes..)?.split_first()?;
        let length = u32::from_be_bytes(*rest.first_chunk()?) as usize;
        let body = rest.get(4..length)?;
        self.seen_bytes += 1 + length;
        Some((*tag, body))
    }
}
