//! Generates the inputs of the transactions (clauses 2.4.1 to 2.8.1).

use fastrand::Rng;

use super::{
    new_order::{NewOrder, OrderItem},
    payment::{CustomerChoice, Payment},
    population::Population,
    random::{NuRand, chance, last_name},
    rows::{Id, now},
    scale::{DISTRICTS, Scale, district_ids},
    transactions::{Delivery, OrderStatus, StockLevel},
};

/// The distributions that all terminals of a run share (clause 2.1.6).
#[derive(Clone, Copy, Debug)]
pub(super) struct Distributions {
    scale: Scale,
    last_names: NuRand,
    customers: NuRand,
    items: NuRand,
}

impl Distributions {
    pub(super) fn new(population: &Population, rng: &mut Rng) -> Self {
        Self {
            scale: population.scale,
            last_names: population.last_names().for_run(rng),
            customers: NuRand::new(rng, 1_023),
            items: NuRand::new(rng, 8_191),
        }
    }
}

/// The inputs of one terminal.
#[derive(Debug)]
pub(super) struct Generator {
    shared: Distributions,
    rng: Rng,
    warehouse: Id,
    /// Only Stock-Level stays in the terminal's district.
    district: Id,
}

impl Generator {
    /// Spreads the terminals over the warehouses first, and then over their districts.
    pub(super) fn new(shared: Distributions, terminal: u32, rng: Rng) -> Self {
        let warehouses = shared.scale.warehouses();
        let warehouse = (terminal % warehouses + 1).cast_signed();
        let district = (terminal / warehouses % DISTRICTS as u32 + 1).cast_signed();
        Self { shared, rng, warehouse, district }
    }

    pub(super) fn new_order(&mut self) -> NewOrder {
        let count = self.rng.usize(5..=15);
        let mut items: Vec<_> = (0..count).map(|_| self.order_item()).collect();
        if chance(&mut self.rng, 1) {
            items[count - 1].item = self.shared.scale.items + 1;
        }
        let (district, customer) = (self.any_district(), self.customer_id());
        NewOrder { warehouse: self.warehouse, district, customer, items, date: now() }
    }

    pub(super) fn payment(&mut self) -> Payment {
        let (district, remote) = (self.any_district(), self.remote_warehouse(15));
        Payment {
            warehouse: self.warehouse,
            district,
            customer_warehouse: remote.unwrap_or(self.warehouse),
            customer_district: if remote.is_some() { self.any_district() } else { district },
            customer: self.customer(),
            amount: self.rng.i64(100..=500_000),
            date: now(),
        }
    }

    pub(super) fn order_status(&mut self) -> OrderStatus {
        let (district, customer) = (self.any_district(), self.customer());
        OrderStatus { warehouse: self.warehouse, district, customer }
    }

    pub(super) fn delivery(&mut self, delivered: [Id; DISTRICTS]) -> Delivery {
        let carrier = self.rng.i32(1..=10);
        Delivery { warehouse: self.warehouse, carrier, date: now(), delivered }
    }

    pub(super) fn stock_level(&mut self) -> StockLevel {
        let threshold = self.rng.i32(10..=20);
        StockLevel { warehouse: self.warehouse, district: self.district, threshold }
    }

    fn order_item(&mut self) -> OrderItem {
        OrderItem {
            item: self.shared.items.sample(&mut self.rng, 1..=self.shared.scale.items),
            supply_warehouse: self.remote_warehouse(1).unwrap_or(self.warehouse),
            quantity: self.rng.i32(1..=10),
        }
    }

    /// Returns another warehouse with a probability, if there is one.
    fn remote_warehouse(&mut self, percent: u32) -> Option<Id> {
        let warehouses = self.shared.scale.warehouses;
        (warehouses > 1 && chance(&mut self.rng, percent)).then(|| {
            let other = self.rng.i32(1..warehouses);
            other + Id::from(other >= self.warehouse)
        })
    }

    fn any_district(&mut self) -> Id {
        self.rng.i32(district_ids())
    }

    fn customer_id(&mut self) -> Id {
        self.shared.customers.sample(&mut self.rng, 1..=self.shared.scale.customers)
    }

    fn customer(&mut self) -> CustomerChoice {
        if chance(&mut self.rng, 60) {
            let names = 0..=self.shared.scale.last_names() - 1;
            CustomerChoice::LastName(last_name(self.shared.last_names.sample(&mut self.rng, names)))
        } else {
            CustomerChoice::Id(self.customer_id())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generator(terminal: u32) -> Generator {
        let (population, mut rng) = (Population::new(Scale::new(3).unwrap(), 1), Rng::with_seed(2));
        Generator::new(Distributions::new(&population, &mut rng), terminal, rng)
    }

    fn percent<T>(all: &[T], counts: fn(&&T) -> bool) -> f64 {
        100.0 * all.iter().filter(counts).count() as f64 / all.len() as f64
    }

    /// The limits are those of clause 5.5.1.5.
    #[test]
    fn inputs_have_the_specified_shares() {
        let mut generator = generator(1);
        let orders: Vec<_> = (0..50_000).map(|_| generator.new_order().items).collect();
        assert!((0.9..1.1).contains(&percent(&orders, |it| it.last().unwrap().item > 100_000)));
        let lines = orders.concat();
        assert!((475_000..525_000).contains(&lines.len()));
        assert!((0.95..1.05).contains(&percent(&lines, |it| it.supply_warehouse != 2)));

        let payments: Vec<_> = (0..20_000).map(|_| generator.payment()).collect();
        assert!((7.0..8.0).contains(&percent(&payments, |it| it.customer_warehouse == 1)));
        assert!((7.0..8.0).contains(&percent(&payments, |it| it.customer_warehouse == 3)));
        let by_name = percent(&payments, |it| matches!(it.customer, CustomerChoice::LastName(_)));
        assert!((57.0..63.0).contains(&by_name));
    }

    #[test]
    fn each_district_has_one_terminal() {
        let inputs = (0..30).map(|terminal| generator(terminal).stock_level());
        let mut homes: Vec<_> = inputs.map(|it| (it.warehouse, it.district)).collect();
        homes.sort_unstable();
        assert!(Scale::new(3).unwrap().districts().eq(homes));
    }
}
