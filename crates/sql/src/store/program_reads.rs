//! The pages of programs in the read set of a snapshot.
//!
//! A statement has learned only the rows that a program has returned, and its totals. So the first
//! write locks the whole span, runs the same program over the newest rows, and compares the two
//! results. A row that the filter drops both times may have changed.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use palisade_sql_values::error::Result;
use palisade_wire::program::{PackedPage, PackedRows, Program, Run, Subtotal};

use super::{
    cursor::Cursor,
    databases::Fault,
    transaction::{Access, ProgramRead, Transaction},
};

/// The digest of a program's result. It does not depend on the order of the rows, or on their
/// pages.
#[derive(Default)]
struct ResultDigest(u64);

impl ResultDigest {
    fn add(&mut self, part: impl Hash) {
        let mut hasher = DefaultHasher::new();
        part.hash(&mut hasher);
        self.0 = self.0.wrapping_add(hasher.finish());
    }

    fn add_rows(&mut self, rows: &PackedRows) {
        rows.iter().for_each(|row| self.add(row));
    }

    fn finish(mut self, totals: &[Subtotal]) -> u64 {
        self.add(totals);
        self.0
    }
}

impl Transaction {
    /// Notes a page that covers a span, if it was read before the try has begun to lock.
    pub(super) fn note_program_read(
        &mut self,
        bounds: [Bytes; 2],
        program: &Program,
        page: &PackedPage,
    ) {
        if matches!(self.access, Access::Snapshot(_))
            && !self.store.planted.is(Fault::UncheckedProgram)
            && self.has_room_in_read_set(1)
        {
            let mut digest = ResultDigest::default();
            digest.add_rows(&page.rows);
            let (program, digest) = (program.clone(), digest.finish(&page.totals));
            self.read_set.programs.push(ProgramRead { bounds, program, digest });
        }
    }

    /// Locks the span of a page. Returns true if its program still has the same result.
    pub(super) async fn lock_program_read(&mut self, read: ProgramRead) -> Result<bool> {
        let mut cursor = Cursor { bounds: read.bounds, is_backward: false };
        let (mut run, mut digest) = (Run::new(&read.program), ResultDigest::default());
        while !cursor.has_ended() {
            for (key, value) in self.page(&mut cursor, u32::MAX, None).await? {
                run.add(&key, &value);
            }
            digest.add_rows(&run.take_rows());
        }
        Ok(digest.finish(run.totals()) == read.digest)
    }
}
