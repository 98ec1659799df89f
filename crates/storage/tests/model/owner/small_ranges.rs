//! A range whose rows fit into its record.

use palisade_storage::{EngineConfig, Request, TableFormat};

use super::{Owner, Transaction, all_keys, key};
use crate::drive::{Drive, SLOTS};

/// Deleted rows are no changes that the record keeps. With little log, the next flush would wait
/// for a file that is not full.
#[test]
fn flush_after_many_deletes_keeps_no_changes() {
    let format = TableFormat { inline_bytes: 200, ..TableFormat::default() };
    let config = EngineConfig { format, flush_bytes: 1_000, ..EngineConfig::default() };
    let owner = &mut Owner::on(Drive::with_slots(SLOTS), all_keys(), config, 1);
    for value in [Some(vec![7; 50].into()), None] {
        let writes = (0..100).map(|number| (key(number), value.clone())).collect();
        let ts = owner.next_ts();
        owner.commit(Transaction { ts, writes, deleted: None });
        owner.engine.request(Request::Flush);
        (0..600).for_each(|_| owner.step(1 << 20));
    }
    assert!(!owner.engine.status().has_tables && !owner.engine.status().has_kept_changes);
}
