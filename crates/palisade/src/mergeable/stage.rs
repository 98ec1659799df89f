//! The row that describes the stage of a replica: the documents of one large sync.

use palisade_client::Bytes;

use super::{
    encoding::FORMAT,
    error::Error,
    layout::{Area, Layout},
};
use crate::names::Tag;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stage {
    /// Random, so that the keys of two stages differ.
    pub(super) id: [u8; 8],
    /// True once the stage is complete. Reads and updates then merge it with the documents.
    pub(super) is_published: bool,
}

impl Stage {
    /// Returns a stage that is not published. The first byte of its id completes its tag.
    pub(super) fn new(mut random: [u8; 8]) -> Self {
        random[0] = Tag::ReplicaStaged.bytes()[1];
        Self { id: random, is_published: false }
    }

    pub(super) fn encode(self) -> Bytes {
        [&[FORMAT, u8::from(self.is_published)][..], &self.id].concat().into()
    }

    pub(super) fn decode(layout: &Layout, value: &[u8]) -> Result<Self, Error> {
        match value.split_last_chunk() {
            Some((&[FORMAT, flag @ (0 | 1)], &id)) => Ok(Self { id, is_published: flag == 1 }),
            _ => Err(Error::InvalidRow { row: layout.stage.clone() }),
        }
    }

    /// Decodes the value of the stage's row. Returns the stage if it is published.
    pub(super) fn published(layout: &Layout, value: Option<&[u8]>) -> Result<Option<Self>, Error> {
        let stage = value.map(|value| Self::decode(layout, value)).transpose()?;
        Ok(stage.filter(|stage| stage.is_published))
    }

    pub(super) fn area(self, layout: &Layout) -> Area {
        layout.staged(self.id)
    }
}
