//! A shop reports its orders to a billing service, which has a database of its own. Each order
//! commits together with its event. The network loses answers, so the relay repeats events, and the
//! inbox of the service applies each of them once.
//!
//! `cargo run -p palisade --features recipes --example outbox`
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use std::{error::Error, time::Duration};

use palisade::{
    BlockingClient,
    recipes::{
        RecipeError,
        outbox::{Event, Inbox, Outbox},
    },
};

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let (shop, billing) = (palisade::open_blocking("mem:")?, palisade::open_blocking("mem:")?);
    let outbox = Outbox::new(&shop, "events")?;

    // The customer submits order 2 twice.
    for (order, price) in [(1, 25), (2, 40), (2, 40), (3, 10)] {
        shop.transact(|tx| {
            if outbox.add_in(tx, format!("order/{order}/placed"), price.to_string())? {
                tx.put(format!("order/{order}"), "placed")?;
            }
            Ok::<_, RecipeError>(())
        })?;
    }

    // A server gives `outbox.relay` a thread or a task instead.
    while outbox.status()?.pending > 0 {
        outbox.deliver(Duration::from_secs(1), |event| {
            bill(&billing, &event)?;
            if event.key == "order/2/placed" && event.failures == 0 {
                return Err("the answer was lost".into());
            }
            Ok::<_, Box<dyn Error>>(())
        })?;
    }
    assert_eq!(billing.get("revenue")?.expect("it was added").value[..], 75_i64.to_be_bytes());
    Ok(())
}

/// Handles an event in the billing service.
fn bill(db: &BlockingClient, event: &Event) -> Result<(), Box<dyn Error>> {
    let (inbox, price) = (Inbox::new(db, "inbox")?, str::from_utf8(&event.payload)?.parse()?);
    let is_new = db.transact(|tx| {
        let is_new = inbox.accept_in(tx, event.key.clone())?;
        if is_new {
            tx.add("revenue", price)?;
        }
        Ok::<_, RecipeError>(is_new)
    })?;
    println!("{:?} is {}", event.key, if is_new { "billed" } else { "a duplicate" });
    Ok(())
}
