//! Keeps the memory of parts that have ended, so that decoding the next ones allocates nothing.

use palisade_wire::Commit;

use crate::Prepare;

/// Limit on the parts that are kept, of about 300 bytes each.
const MAX_SPARE: usize = 512;

/// Boxes of parts without keys and values. One serves all ranges of a shard.
#[derive(Debug, Default)]
#[expect(clippy::vec_box, reason = "the allocations are what is kept")]
pub struct SpareParts(Vec<Box<Prepare>>);

impl SpareParts {
    /// Keeps the memory of a part, if there is room.
    #[inline]
    pub fn reuse(&mut self, mut ended: Box<Prepare>) {
        if self.0.len() < MAX_SPARE {
            (ended.reads, ended.writes) = (Vec::new(), Commit::new());
            self.0.push(ended);
        }
    }

    #[inline]
    pub(crate) fn boxed(&mut self, prepare: Prepare) -> Box<Prepare> {
        let Some(mut spare) = self.0.pop() else { return Box::new(prepare) };
        *spare = prepare;
        spare
    }
}
