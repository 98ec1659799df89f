//! Keeps the memory of parts that have ended, so that decoding the next ones allocates nothing.

use crate::Prepare;

/// Limit on the parts that are kept, of 300 to 600 bytes each.
const MAX_SPARE: usize = 512;

/// Boxes of parts whose lists are empty. One serves all ranges of a shard.
#[derive(Debug, Default)]
#[expect(clippy::vec_box, reason = "the allocations are what is kept")]
pub struct SpareParts(Vec<Box<Prepare>>);

impl SpareParts {
    /// Keeps the memory of a part, if there is room.
    #[inline]
    pub fn reuse(&mut self, mut ended: Box<Prepare>) {
        if self.0.len() < MAX_SPARE && !ended.participants.spilled() {
            if !ended.reads.is_empty() {
                ended.reads = Vec::new();
            }
            ended.participants.clear();
            ended.writes.clear_parts();
            self.0.push(ended);
        }
    }

    #[inline]
    pub(crate) fn take(&mut self) -> Box<Prepare> {
        self.0.pop().unwrap_or_else(|| Box::new(Prepare::empty()))
    }
}
