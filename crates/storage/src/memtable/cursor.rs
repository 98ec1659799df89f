//! Copies the writes above the GC watermark in steps.

use palisade_clock::Timestamp;

use super::{Memtable, WriteRef, key::Key};

/// The position of a reader that copies the writes above the GC watermark in steps, while more
/// arrive.
#[derive(Debug)]
pub(crate) struct WriteCursor {
    /// The writes below this timestamp were passed.
    ts: Timestamp,
    /// If set, so were the range tombstones at `ts`, and its writes below this key.
    key: Option<Key>,
}

impl WriteCursor {
    /// Returns the position before all writes above the GC watermark.
    pub(crate) fn at_watermark(memtable: &Memtable) -> Self {
        Self { ts: memtable.watermark_ts.next(), key: None }
    }

    /// Returns true if a write lies before the position, so that no later step copies it.
    pub(crate) fn has_passed(&self, write: WriteRef<'_>) -> bool {
        position_of(write) < (self.ts, self.key.as_deref())
    }

    /// Passes the next writes up to `last_ts` to `copy`, until the costs that it returns reach
    /// `max_cost`. Returns true after the last write, which ends the use of the cursor.
    ///
    /// # Panics
    /// Panics if the GC watermark has passed the position.
    pub(crate) fn advance(
        &mut self,
        memtable: &Memtable,
        last_ts: Timestamp,
        max_cost: usize,
        mut copy: impl FnMut(WriteRef<'_>) -> usize,
    ) -> bool {
        assert!(
            memtable.watermark_ts < self.ts,
            "the GC watermark has passed writes that are copied"
        );
        let spans_ts = if self.key.is_some() { self.ts.next() } else { self.ts };
        let writes =
            memtable.writes_from(spans_ts, (self.ts, self.key.clone().unwrap_or_default()));
        let (mut cost, mut copied) = (0, None);
        for write in writes.map(WriteRef::from).take_while(|write| write.ts <= last_ts) {
            let (ts, key) = position_of(write);
            if cost >= max_cost && copied != Some((ts, key)) {
                *self = Self { ts, key: key.map(Key::from) };
                return false;
            }
            copied = Some((ts, key));
            cost += copy(write);
        }
        true
    }
}

/// The range tombstones of a transaction share one position, before its keys.
fn position_of(write: WriteRef<'_>) -> (Timestamp, Option<&[u8]>) {
    (write.ts, (!write.is_span).then_some(write.key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_stops_within_a_transaction_and_takes_its_later_steps() {
        let (mut memtable, ts) = (Memtable::new(), Timestamp::from_physical_us(1));
        memtable.begin(ts);
        memtable.delete_span_at(ts, ("a".into(), Some("m".into())));
        memtable.delete_span_at(ts, ("m".into(), None));
        memtable.write(b"z", Some("value".into()));
        let (mut cursor, mut steps) = (WriteCursor::at_watermark(&memtable), Vec::new());
        for key in ["b", "d", "c", "e"] {
            let mut copied = String::new();
            if cursor.has_passed(WriteRef::key(ts, key.as_bytes(), None)) {
                steps.push(format!("passed {key}"));
            }
            memtable.write(key.as_bytes(), Some("value".into()));
            let is_done = cursor.advance(&memtable, ts, 1, |write| {
                copied.push(write.key[0].into());
                1
            });
            assert_eq!(is_done, key == "e");
            steps.push(copied);
        }
        assert_eq!(steps, ["am", "b", "passed c", "d", "passed e", "z"]);
    }
}
