//! Each consistency condition can fail.

use std::time::UNIX_EPOCH;

use super::{Fixture, edited};
use crate::{Scale, spec::Audit};

#[tokio::test]
async fn each_damaged_row_violates_exactly_its_conditions() {
    let fixture = Fixture::load(1).await;
    let (db, tables) = (&fixture.db, fixture.tables(1));
    let lines = &tables.order_lines;
    let cases: [(_, &[usize]); _] = [
        (edited(&tables.warehouse_ytd, 1, |it| *it += 1).await, &[1, 8]),
        (edited(&tables.district_ytd, 2, |it| *it = i64::MAX).await, &[1, 9]),
        (edited(&tables.next_order, 2, |it| *it += 1).await, &[2]),
        ((tables.new_orders.key((2, 30)), None), &[2, 5, 11]),
        ((tables.new_orders.key((2, 25)), None), &[3, 5, 11]),
        ((lines.key((2, 25, 1)), None), &[4, 6]),
        ((tables.orders.key((2, 3)), None), &[4, 6, 11]),
        (edited(&tables.orders, (2, 25), |it| it.carrier = Some(1)).await, &[5, 7]),
        (edited(lines, (2, 3, 1), |it| it.delivery_date = None).await, &[7]),
        (edited(lines, (2, 25, 1), |it| it.delivery_date = Some(UNIX_EPOCH)).await, &[7, 10, 12]),
        ((tables.history.key((2, 3, 1)), None), &[8, 9, 10]),
        (edited(&tables.history, (2, 3, 1), |it| it.district = 4).await, &[9]),
        (edited(&tables.accounts, (2, 3), |it| it.balance += 1).await, &[10, 12]),
        (edited(&tables.accounts, (2, 3), |it| it.delivery_count += 1).await, &[11]),
        (edited(&tables.accounts, (2, 3), |it| it.ytd_payment += 1).await, &[12]),
    ];
    for ((key, damaged), expected) in cases {
        let intact = db.get(&key).await.unwrap().unwrap().value;
        match damaged {
            Some(value) => db.put(&key, value).await.unwrap(),
            None => db.delete(&key).await.unwrap(),
        };
        let found = fixture.dataset.check(db).await.unwrap();
        let conditions: Vec<_> = found.violations.iter().map(|it| it.condition).collect();
        assert_eq!(conditions, expected, "{key:?}: {found}");
        db.put(&key, intact).await.unwrap();
    }
    fixture.assert_consistent().await;
}

#[test]
fn database_without_rows_is_reported_with_rule_and_place() {
    let text = Audit::new(Scale::new(1).unwrap()).finish().to_string();
    let start = "10 of 12 consistency conditions hold in 0 rows; condition 2: D_NEXT_O_ID - 1 = \
                 max(O_ID) = max(NO_O_ID), but district (1, 1) has -1 and 0 (failures: 10); ";
    assert!(text.starts_with(start), "{text}");
}
