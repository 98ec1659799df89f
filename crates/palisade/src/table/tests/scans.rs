//! Ranges, pages and cursors.

use std::ops::{Bound, RangeBounds};

use proptest::prelude::*;

use super::*;
use crate::{MAX_KEY_BYTES, Prefix, Selection};

#[test]
fn scans_match_sorted_list() -> Outcome {
    const AGES: [u8; 8] = [255, 0, 1, 255, 1, 254, 1, 0];
    let db = split_database();
    let users = indexed_users(&db)?;
    let row = |id: u16| user(&id.to_string(), AGES[usize::from(id)]);
    (0..8).try_for_each(|id| users.put(id, &row(id)).map(drop))?;
    let number = || prop::sample::select(vec![0_u8, 1, 3, 4, 254, 255]);
    let bound = || {
        prop_oneof![
            Just(Bound::Unbounded),
            number().prop_map(Bound::Included),
            number().prop_map(Bound::Excluded)
        ]
    };
    let cases = ((bound(), bound()), any::<[bool; 3]>(), 0..10_usize, 0..4_u32);
    proptest!(|((range, [by_age, is_backward, is_locked], limit, page_rows) in cases)| {
        let key = |id: &u16| if by_age { row(*id).age } else { *id as u8 };
        let mut expected: Vec<_> = (0..8).filter(|id| range.contains(&key(id))).collect();
        expected.sort_by_key(key);
        if is_backward {
            expected.reverse();
        }
        let of_ids = Selection::from((range.0.map(u16::from), range.1.map(u16::from)));
        let rows = if by_age { AGE.range(range) } else { of_ids };
        let read = |cursor, limit| {
            let (mut tx, rows) = (db.begin(), rows.clone());
            let scan = if is_locked { users.rows_in(&mut tx, rows) } else { users.rows(rows) };
            let scan = scan.after(cursor).limit(limit).page_rows(page_rows);
            let mut scan = if is_backward { scan.backward() } else { scan };
            (scan.by_ref().map(|row| row.unwrap().0).collect::<Vec<_>>(), scan.cursor())
        };
        let (first, cursor) = read(None, limit);
        prop_assert_eq!(first.len(), limit.min(expected.len()));
        prop_assert_eq!([first, read(cursor, usize::MAX).0].concat(), expected);
    });
    Ok(())
}

#[test]
fn pages_of_transaction_include_its_writes() -> Outcome {
    let db = database();
    let users = indexed_users(&db)?;
    users.put(9, &user("old", 1))?;
    let mut tx = db.begin();
    users.delete_in(&mut tx, 9)?;
    (0..5).try_for_each(|id| users.put_in(&mut tx, id, &user(&id.to_string(), 1)))?;
    for rows in [(..).into(), AGE.equal_to(1)] {
        let mut scan = users.rows_in(&mut tx, rows).page_rows(2);
        assert_eq!(scan.next_page()?.unwrap().len(), 2);
        assert_eq!(ids(scan), [2, 3, 4]);
    }
    Ok(())
}

#[test]
fn cursor_stays_within_prefix() -> Outcome {
    let visits: Blocking<(String, u8), ()> = Table::open(&database(), "visits")?;
    for name in ["an", "ann", "ann\0", "anna"] {
        visits.put((name, 255), &())?;
    }
    let after = |cursor: &'static str| visits.rows(Prefix(("ann",))).after(Some(cursor.into()));
    assert_eq!(after("").all()?, [(("ann".into(), 255), ())]);
    assert_eq!(after("z").backward().all()?, after("").all()?);
    assert_eq!((after("z").first()?, after("").backward().first()?), (None, None));
    Ok(())
}

#[test]
fn scan_continues_after_invalid_row_and_ends_after_failed_read() -> Outcome {
    let db = database();
    let table: Blocking<String, u8> = Table::open(&db, "t")?;
    table.put("a", &1)?;
    db.put(table.key("b"), "too long")?;
    table.put("c", &3)?;
    let mut scan = table.rows(..);
    assert_eq!(scan.next_page()?.unwrap(), [("a".into(), 1)]);
    let wrong_type = ClientError::WrongType { table: "t".into(), key: Some(table.key("b")) };
    assert_eq!(scan.next_page(), Err(wrong_type));
    assert_eq!(scan.all()?, [("c".into(), 3)]);

    let mut refused = table.rows("a".repeat(MAX_KEY_BYTES)..);
    assert!(matches!((refused.next(), refused.next()), (Some(Err(_)), None)));
    Ok(())
}

#[test]
fn locked_rows_are_skipped() -> Outcome {
    for rows in [(..).into(), AGE.range(..)] {
        let db = database();
        let users = indexed_users(&db)?;
        (1..=4).try_for_each(|id| users.put(id, &user(&id.to_string(), 1)).map(drop))?;
        let (mut holder, mut worker) = (db.begin(), db.begin());
        users.get_for_update(&mut holder, 1)?;
        assert_eq!(ids(users.rows_for_update(&mut holder, 3..=3)), [3]);
        assert_eq!(ids(users.rows_skip_locked(&mut worker, rows).limit(2)), [2, 4]);
        let free_entries = db.begin().scan_prefix("users\0\x03").skip_locked().all()?;
        assert_eq!(free_entries.len(), entries(&db));
        users.delete_in(&mut holder, 1)?;
        holder.commit()?;
        users.delete_in(&mut worker, 2)?;
        worker.commit()?;
    }
    Ok(())
}
