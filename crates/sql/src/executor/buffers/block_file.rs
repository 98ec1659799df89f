//! The temporary file that the buffers of one operator share.

use std::{cell::RefCell, rc::Rc};

use palisade_sql_values::error::Result;

use crate::spill::{BlockId, SpillDisk, SpillFile};

/// Clones share the file, which ends with the last of them.
#[derive(Clone, Debug)]
pub(crate) struct BlockFile(Rc<RefCell<SpillFile>>);

impl BlockFile {
    pub(crate) fn new(disk: &SpillDisk) -> Self {
        Self(Rc::new(RefCell::new(disk.create())))
    }

    pub(super) async fn append(&self, block: Vec<u8>) -> Result<BlockId> {
        Box::pin(self.0.borrow_mut().append(block)).await
    }

    pub(super) async fn read(&self, id: BlockId) -> Result<Vec<u8>> {
        Box::pin(self.0.borrow().read(id)).await
    }
}
