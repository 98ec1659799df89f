//! The outputs and the writes of each transaction.

use std::{collections::BTreeSet, time::UNIX_EPOCH};

use super::{Fixture, row};
use crate::spec::{
    Customer, CustomerChoice, Delivery, Id, Input, NewOrder, NewOrderOutput, OrderItem,
    OrderStatus, Output, Payment, PaymentOutput, Stock, StockLevel,
};

/// Orders five of each item from its warehouse, for customer 4 of district 3 of warehouse 1.
async fn order(fixture: &Fixture, items: &[(Id, Id)]) -> NewOrderOutput {
    let item = |&(supply_warehouse, item)| OrderItem { item, supply_warehouse, quantity: 5 };
    let items = items.iter().map(item).collect();
    let input = NewOrder { warehouse: 1, district: 3, customer: 4, items, date: UNIX_EPOCH };
    match fixture.execute(Input::NewOrder(input)).await {
        Output::NewOrder(output) => output,
        other => panic!("{other:?}"),
    }
}

/// Pays 12.05 at district 3 of warehouse 1, for a customer of district 5 of warehouse 2.
async fn pay(fixture: &Fixture, customer: CustomerChoice) -> PaymentOutput {
    let input = Payment {
        warehouse: 1,
        district: 3,
        customer_warehouse: 2,
        customer_district: 5,
        customer,
        amount: 1_205,
        date: UNIX_EPOCH,
    };
    match fixture.execute(Input::Payment(input)).await {
        Output::Payment(output) => *output,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn new_order_takes_repeated_and_remote_items_and_shows_in_the_status() {
    let fixture = Fixture::load(2).await;
    let (home, remote) = (fixture.tables(1), fixture.tables(2));
    fixture.edit(&home.warehouse, 1, |it| it.tax = 1_000).await;
    fixture.edit(&home.districts, 3, |it| it.tax = 500).await;
    fixture.edit(&home.customers, (3, 4), |it| it.discount = 2_000).await;
    fixture.edit(&home.items, 7, |it| (it.price, it.data) = (201, "anORIGINAL".into())).await;
    fixture.edit(&home.stock, 7, |it| it.quantity = 15).await;
    fixture.edit(&home.stock_info, 7, |it| it.data = "ORIGINALs".into()).await;
    fixture.edit(&remote.stock, 7, |it| it.quantity = 50).await;
    fixture.edit(&remote.stock_info, 7, |it| it.data = "generic".into()).await;

    let output = order(&fixture, &[(1, 7), (2, 7), (1, 7)]).await;
    // 15 * 2.01 * 0.8 * 1.15 = 27.738
    assert_eq!((output.header.order, output.total), (31, Some(2_774)));
    let shown: Vec<_> = output.lines.iter().map(|it| (it.stock_quantity, it.is_brand)).collect();
    assert_eq!(shown, [(10, true), (45, false), (96, true)]);
    let local = Stock { quantity: 96, ytd: 10, order_count: 2, remote_count: 0 };
    assert_eq!((row(&home.stock, 7).await, row(&remote.stock, 7).await.remote_count), (local, 1));

    let input = OrderStatus { warehouse: 1, district: 3, customer: CustomerChoice::Id(4) };
    let Output::OrderStatus(status) = fixture.execute(Input::OrderStatus(input)).await else {
        panic!("another output");
    };
    assert_eq!((status.order_id, status.order.is_all_local, status.balance), (31, false, -1_000));
    assert!(status.lines.iter().eq(output.lines.iter().map(|line| &line.row)));
    assert_eq!(status.lines[1].district_info, row(&remote.stock_info, 7).await.district_info[2]);
    fixture.assert_consistent().await;
}

#[tokio::test]
async fn new_order_with_an_invalid_item_changes_nothing() {
    let fixture = Fixture::load(1).await;
    let before = fixture.all_pairs().await;
    let output = order(&fixture, &[(1, 7), (1, 1_001)]).await;
    assert_eq!((output.header.order, output.total), (31, None));
    assert!(fixture.all_pairs().await == before);
}

#[tokio::test]
async fn remote_payment_finds_the_middle_namesake_and_notes_bad_credit() {
    let fixture = Fixture::load(2).await;
    let (home, payer) = (fixture.tables(1), fixture.tables(2));
    for (id, first, credit) in [(1, "D", "GC"), (2, "A", "GC"), (3, "C", "GC"), (4, "B", "BC")] {
        let (first, last, credit) = (first.into(), "SAME".into(), credit.into());
        let customer = Customer { first, last, credit, ..row(&payer.customers, (5, id)).await };
        payer.customers.put((5, id), &customer).await.unwrap();
    }
    fixture.edit(&payer.customer_data, (5, 4), |it| *it = "x".repeat(495)).await;

    let output = pay(&fixture, CustomerChoice::LastName("SAME".into())).await;
    assert_eq!((output.customer_id, output.balance), (4, -2_205));
    let data = format!("{:x<500}", "4 5 2 3 1 12.05 ");
    assert_eq!(row(&payer.customer_data, (5, 4)).await, data);
    assert_eq!(output.data.unwrap(), data[..200]);
    let names = [row(&home.warehouse, 1).await.name, row(&home.districts, 3).await.name];
    assert_eq!(row(&payer.history, (5, 4, 2)).await.data, names.join("    "));
    assert_eq!(row(&home.district_ytd, 3).await, 31_205);

    assert_eq!(pay(&fixture, CustomerChoice::Id(3)).await.data, None);
    fixture.assert_consistent().await;
}

#[tokio::test]
async fn delivery_takes_the_oldest_orders_and_skips_empty_districts() {
    let fixture = Fixture::load(1).await;
    let deliver = |last| {
        let input = Delivery { warehouse: 1, carrier: 6, date: UNIX_EPOCH, delivered: [last; 10] };
        fixture.execute(Input::Delivery(input))
    };
    order(&fixture, &[(1, 7)]).await;
    for oldest in 22..=30 {
        assert_eq!(deliver(0).await, Output::Delivery([Some(oldest); 10]));
    }
    let only_third = std::array::from_fn(|at| (at == 2).then_some(31));
    assert_eq!(deliver(30).await, Output::Delivery(only_third));
    assert_eq!(row(&fixture.tables(1).orders, (3, 31)).await.carrier, Some(6));
    fixture.assert_consistent().await;
}

#[tokio::test]
async fn delivery_selects_the_lines_by_their_order_and_not_by_their_count() {
    let fixture = Fixture::load(1).await;
    let tables = fixture.tables(1);
    fixture.edit(&tables.orders, (3, 22), |it| it.line_count = 1).await;
    let input = Delivery { warehouse: 1, carrier: 6, date: UNIX_EPOCH, delivered: [0; 10] };
    fixture.execute(Input::Delivery(input)).await;
    assert_eq!(row(&tables.order_lines, (3, 22, 5)).await.delivery_date, Some(UNIX_EPOCH));
}

#[tokio::test]
async fn stock_level_counts_distinct_items_of_the_last_twenty_orders() {
    let fixture = Fixture::load(1).await;
    let lines = fixture.population.orders(1, 3).skip(10).flat_map(|(_, (_, lines))| lines);
    let sold: BTreeSet<_> = lines.map(|line| line.item).collect();
    let stock = fixture.population.stock(1).filter(|(item, _)| sold.contains(item));
    let quantities: Vec<_> = stock.map(|(_, (stock, _))| stock.quantity).collect();
    for threshold in [10, 15, 20, 101] {
        let low = quantities.iter().filter(|&&quantity| quantity < threshold).count();
        let input = Input::StockLevel(StockLevel { warehouse: 1, district: 3, threshold });
        assert_eq!(fixture.execute(input).await, Output::StockLevel(low));
    }
}
