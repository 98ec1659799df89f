//! The row that describes the stage of a replica: the documents of one large sync.

use palisade_client::Bytes;

use super::{
    encoding::FORMAT,
    error::Error,
    layout::{Area, Layout},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stage {
    /// Random, so that the keys of two stages differ.
    pub(super) id: [u8; 8],
    /// True once the stage is complete. Reads and updates then merge it with the documents.
    pub(super) is_published: bool,
}

impl Stage {
    pub(super) fn encode(self) -> Bytes {
        [&[FORMAT, u8::from(self.is_published)][..], &self.id].concat().into()
    }

    /// Decodes the value of the stage's row. Returns the stage if it is published.
    pub(super) fn published(layout: &Layout, value: Option<&[u8]>) -> Result<Option<Self>, Error> {
        let Some(value) = value else { return Ok(None) };
        match value.split_last_chunk() {
            Some(([FORMAT, 0], _)) => Ok(None),
            Some(([FORMAT, 1], &id)) => Ok(Some(Self { id, is_published: true })),
            _ => Err(Error::InvalidRow { row: layout.stage.clone() }),
        }
    }

    pub(super) fn area(self, layout: &Layout) -> Area {
        layout.staged.within(&self.id)
    }
}
