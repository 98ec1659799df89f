//! Emulated users: the mix of their transactions, and their waits (clause 5.2).

use std::{cell::Cell, iter::repeat_n, time::Duration};

use fastrand::Rng;
use palisade_load::{Outcome, Session};

use super::{
    generator::{Distributions, Generator},
    population::Population,
    random::{stream, think_time},
    rows::Id,
    scale::DISTRICTS,
    transactions::{Input, Output, Transactions},
};

/// The kind of operation that [`tpmc`] counts.
pub const NEW_ORDER: &str = "new-order";

/// Returns New-Order transactions per minute. Those with an invalid item count too.
pub fn tpmc(new_orders: u64, seconds: f64) -> f64 {
    if seconds > 0.0 { new_orders as f64 * 60.0 / seconds } else { 0.0 }
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    NewOrder,
    Payment,
    OrderStatus,
    Delivery,
    StockLevel,
}

/// A terminal draws its transactions from a shuffled deck (clause 5.2.4.2).
#[derive(Clone, Copy, Debug)]
struct Card {
    kind: Kind,
    name: &'static str,
    copies: usize,
    keying_s: u64,
    mean_think_s: u64,
}

const CARDS: [Card; 5] = [
    Card { kind: Kind::NewOrder, name: NEW_ORDER, copies: 10, keying_s: 18, mean_think_s: 12 },
    Card { kind: Kind::Payment, name: "payment", copies: 10, keying_s: 3, mean_think_s: 12 },
    Card {
        kind: Kind::OrderStatus,
        name: "order-status",
        copies: 1,
        keying_s: 2,
        mean_think_s: 10,
    },
    Card { kind: Kind::Delivery, name: "delivery", copies: 1, keying_s: 2, mean_think_s: 5 },
    Card { kind: Kind::StockLevel, name: "stock-level", copies: 1, keying_s: 2, mean_think_s: 5 },
];

/// The terminals of one run. The same seed gives every database the same inputs, except for dates.
#[derive(Clone, Copy, Debug)]
pub struct Terminals {
    distributions: Distributions,
    seed: u64,
    think_times: bool,
}

impl Terminals {
    /// Returns terminals for the population that the database holds. With `think_times`, they wait
    /// for the keying and think times in a closed loop.
    pub fn new(population: &Population, seed: u64, think_times: bool) -> Self {
        let distributions = Distributions::new(population, &mut stream(seed, &[]));
        Self { distributions, seed, think_times }
    }

    /// Connects a terminal to a database. Numbers begin at 0. From
    /// [`Scale::terminals`](crate::Scale::terminals) on, terminals share their districts.
    pub fn connect<T>(&self, number: u32, database: T) -> Terminal<T> {
        let mut rng = stream(self.seed, &[number.cast_signed()]);
        Terminal {
            database,
            generator: Generator::new(self.distributions, number, rng.fork()),
            rng,
            deck: Vec::new(),
            think_times: self.think_times,
            think_time: Duration::ZERO,
            delivered: [0; DISTRICTS],
        }
    }
}

/// One user, who runs one transaction at a time.
#[derive(Debug)]
pub struct Terminal<T> {
    database: T,
    generator: Generator,
    rng: Rng,
    /// The last card is the next transaction.
    deck: Vec<Card>,
    think_times: bool,
    /// The time for reading the last output.
    think_time: Duration,
    delivered: [Id; DISTRICTS],
}

impl<T> Terminal<T> {
    fn top_card(&mut self) -> Card {
        if self.deck.is_empty() {
            self.deck.extend(CARDS.into_iter().flat_map(|card| repeat_n(card, card.copies)));
            self.rng.shuffle(&mut self.deck);
        }
        *self.deck.last().expect("the deck was refilled")
    }

    fn input(&mut self, kind: Kind) -> Input {
        match kind {
            Kind::NewOrder => Input::NewOrder(self.generator.new_order()),
            Kind::Payment => Input::Payment(self.generator.payment()),
            Kind::OrderStatus => Input::OrderStatus(self.generator.order_status()),
            Kind::Delivery => Input::Delivery(self.generator.delivery(self.delivered)),
            Kind::StockLevel => Input::StockLevel(self.generator.stock_level()),
        }
    }
}

impl<T: Transactions> Session for Terminal<T> {
    fn pause(&mut self) -> Duration {
        if !self.think_times {
            return Duration::ZERO;
        }
        self.think_time + Duration::from_secs(self.top_card().keying_s)
    }

    async fn run(&mut self) -> Outcome {
        let card = self.top_card();
        self.deck.pop();
        self.think_time = think_time(&mut self.rng, Duration::from_secs(card.mean_think_s));
        let (input, aborts) = (self.input(card.kind), Cell::new(0));
        let result = self.database.execute(&input, &aborts).await;
        if let Ok(Output::Delivery(orders)) = &result {
            self.delivered = std::array::from_fn(|at| orders[at].unwrap_or(self.delivered[at]));
        }
        let outcome = match card.kind {
            Kind::OrderStatus | Kind::StockLevel => Outcome::read,
            Kind::NewOrder | Kind::Payment | Kind::Delivery => Outcome::write,
        };
        Outcome { aborts: aborts.get(), ..outcome(card.name, result.map(drop)) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use palisade_load::Cause;

    use super::*;
    use crate::Scale;

    struct Offline;

    impl Transactions for Offline {
        async fn execute(&self, _: &Input, _: &Cell<u32>) -> Result<Output, Cause> {
            Err("offline".into())
        }
    }

    #[tokio::test]
    async fn mix_and_waits_limit_the_orders_of_a_warehouse() {
        let population = Population::new(Scale::new(1).unwrap(), 1);
        let terminal = |waits| Terminals::new(&population, 2, waits).connect(0, Offline);
        assert_eq!(terminal(false).pause(), Duration::ZERO);

        let (mut terminal, mut seconds, mut counts) = (terminal(true), 0.0, BTreeMap::new());
        for _ in 0..23_000 {
            seconds += terminal.pause().as_secs_f64();
            *counts.entry(terminal.run().await.kind).or_insert(0) += 1;
        }
        assert_eq!(CARDS.map(|card| counts[card.name]), [10_000, 10_000, 1_000, 1_000, 1_000]);
        // A deck takes 476 s on average, so ten terminals enter 12.6 orders a minute.
        let of_warehouse = 10.0 * tpmc(counts[NEW_ORDER], seconds);
        assert!((12.45..12.75).contains(&of_warehouse), "{of_warehouse}");
    }
}
