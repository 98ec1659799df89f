//! The numbers of a sequence that several processes draw.

use std::{thread::sleep, time::Duration};

use palisade_base::Planted;

use crate::support::{Wire, server_of, server_with};

/// Returns connections to two servers of one database.
fn two_servers() -> [Wire; 2] {
    let (port, client) = server_with(Planted::default());
    [port, server_of(&client, Planted::default())].map(|port| Wire::connect(port, "postgres"))
}

fn draw(wire: &mut Wire, count: u32) -> u64 {
    let query = format!("SELECT max(nextval('s')) FROM generate_series(1, {count})");
    wire.ask(&query).parse().unwrap()
}

#[test]
fn numbers_rise_from_second_to_second_and_one_server_leaves_no_gap() {
    let [mut first, mut second] = two_servers();
    let pause = || sleep(Duration::from_millis(1_050));
    first.ask("CREATE SEQUENCE s");
    assert_eq!(draw(&mut first, 5_000), 5_000);
    pause();
    assert_eq!(draw(&mut first, 1), 5_001);
    let earlier = draw(&mut second, 1);
    pause();
    assert_eq!(draw(&mut first, 1), earlier + 1);
}

#[test]
fn short_sequence_yields_all_its_numbers() {
    let mut wires = two_servers();
    for (definition, last) in
        [("MAXVALUE 1000", 1_000), ("START 2000 MAXVALUE 3999 INCREMENT 2", 3_998)]
    {
        wires[0].ask(&format!("DROP SEQUENCE IF EXISTS s; CREATE SEQUENCE s {definition}"));
        draw(&mut wires[0], 600);
        assert_eq!(draw(&mut wires[1], 400), last);
        assert_eq!(wires[0].ask("SELECT nextval('s')"), "2200H");
    }
}
