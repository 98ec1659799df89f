//! The queries of TPC-H against the recorded answers of PostgreSQL.

use std::{env, fmt::Display, fs, time::Instant};

use tpchgen::{distribution::Distributions, generators::*, q_and_a::queries, text::TextPool};

use crate::{
    answers::{data, postgres},
    support::{Wire, server},
};

/// That of the recorded answers.
const SCALE: f64 = 0.01;

/// The values of each query's parameters. They are those with which the specification validates it,
/// except where that would leave no row at a small scale.
const PARAMETERS: [&str; 22] = [
    "90",
    "15;BRASS;EUROPE",
    "BUILDING;1995-03-15",
    "1993-07-01",
    "ASIA;1994-01-01",
    "1994-01-01;0.06;24",
    "FRANCE;GERMANY",
    "BRAZIL;AMERICA;ECONOMY ANODIZED STEEL",
    "green",
    "1993-10-01",
    "GERMANY;0.001",
    "MAIL;SHIP;1994-01-01",
    "special;requests",
    "1995-09-01",
    "1996-01-01",
    "Brand#45;MEDIUM POLISHED;49;14;23;45;19;3;36;9",
    "Brand#23;MED BAG",
    "280",
    "Brand#12;Brand#23;Brand#34;1;10;20",
    "forest;1994-01-01;CANADA",
    "SAUDI ARABIA",
    "13;31;23;29;30;18;17",
];

const TABLES: &str = "
    CREATE TABLE region (r_regionkey int PRIMARY KEY, r_name char(25), r_comment varchar(152));
    CREATE TABLE nation (n_nationkey int PRIMARY KEY, n_name char(25), n_regionkey int,
        n_comment varchar(152));
    CREATE TABLE part (p_partkey int PRIMARY KEY, p_name varchar(55), p_mfgr char(25),
        p_brand char(10), p_type varchar(25), p_size int, p_container char(10),
        p_retailprice numeric(15,2), p_comment varchar(23));
    CREATE TABLE supplier (s_suppkey int PRIMARY KEY, s_name char(25), s_address varchar(40),
        s_nationkey int, s_phone char(15), s_acctbal numeric(15,2), s_comment varchar(101));
    CREATE TABLE partsupp (ps_partkey int, ps_suppkey int, ps_availqty int,
        ps_supplycost numeric(15,2), ps_comment varchar(199), PRIMARY KEY (ps_partkey, ps_suppkey));
    CREATE TABLE customer (c_custkey int PRIMARY KEY, c_name varchar(25), c_address varchar(40),
        c_nationkey int, c_phone char(15), c_acctbal numeric(15,2), c_mktsegment char(10),
        c_comment varchar(117));
    CREATE TABLE orders (o_orderkey int PRIMARY KEY, o_custkey int, o_orderstatus char(1),
        o_totalprice numeric(15,2), o_orderdate date, o_orderpriority char(15), o_clerk char(15),
        o_shippriority int, o_comment varchar(79));
    CREATE TABLE lineitem (l_orderkey int, l_partkey int, l_suppkey int, l_linenumber int,
        l_quantity numeric(15,2), l_extendedprice numeric(15,2), l_discount numeric(15,2),
        l_tax numeric(15,2), l_returnflag char(1), l_linestatus char(1), l_shipdate date,
        l_commitdate date, l_receiptdate date, l_shipinstruct char(25), l_shipmode char(10),
        l_comment varchar(44), PRIMARY KEY (l_orderkey, l_linenumber));
    CREATE INDEX ON lineitem (l_partkey, l_suppkey);
    CREATE INDEX ON orders (o_custkey)";

fn copy(wire: &mut Wire, table: &str, rows: impl Iterator<Item = impl Display>) {
    let lines =
        Vec::from_iter(rows.map(|row| row.to_string().trim_end_matches('|').to_owned() + "\n"));
    for lines in lines.chunks(20_000) {
        wire.begin(&format!("COPY {table} FROM STDIN (DELIMITER '|')"));
        wire.send(b"d", lines.concat().as_bytes());
        wire.send(b"c", b"");
        assert_eq!(wire.end(), format!("COPY {}", lines.len()));
    }
}

/// Returns a connection to a new database with the tables.
fn loaded(port: u16, scale: f64) -> Wire {
    let (mut wire, words) = (Wire::fresh(port, "tpch"), Distributions::static_default());
    assert_eq!(wire.ask(TABLES), "CREATE INDEX");
    // The default pool of comments has 300 MiB.
    let texts = &TextPool::new(1 << 20, words);
    macro_rules! copy {
        ($table:literal, $generator:ident($($argument:expr),*)) => {
            copy(&mut wire, $table, $generator::new_with_distributions_and_text_pool($($argument),*).iter())
        };
    }
    copy!("region", RegionGenerator(words, texts));
    copy!("nation", NationGenerator(words, texts));
    copy!("part", PartGenerator(scale, 1, 1, words, texts));
    copy!("supplier", SupplierGenerator(scale, 1, 1, words, texts));
    copy(&mut wire, "partsupp", PartSuppGenerator::new_with_text_pool(scale, 1, 1, texts).iter());
    copy!("customer", CustomerGenerator(scale, 1, 1, words, texts));
    copy!("orders", OrderGenerator(scale, 1, 1, words, texts));
    copy!("lineitem", LineItemGenerator(scale, 1, 1, words, texts));
    assert_eq!(wire.ask("ANALYZE"), "ANALYZE");
    wire
}

fn query(number: usize) -> String {
    let mut text =
        queries::query(number as i32).unwrap().replace(":s", "0").replace("day (3)", "day");
    // `:10` begins like `:1`.
    for (position, value) in
        Vec::from_iter(PARAMETERS[number - 1].split(';')).iter().enumerate().rev()
    {
        text = text.replace(&format!(":{}", position + 1), value);
    }
    text
}

/// Returns the number of the rows of a query, and a checksum of its whole answer.
fn digest(wire: &mut Wire, number: usize) -> String {
    let answer = wire.answer(&query(number));
    let tag = answer.split(" ; ").find(|part| part.starts_with("SELECT ")).unwrap_or(&answer);
    format!("{number}: {tag} {:08x}\n", crc32fast::hash(answer.as_bytes()))
}

fn digests(port: u16) -> String {
    let mut wire = loaded(port, SCALE);
    (1..=22).map(|number| digest(&mut wire, number)).collect()
}

#[test]
fn queries_have_the_recorded_answers() {
    assert_eq!(digests(server()), fs::read_to_string(data("tpch.txt")).unwrap());
}

#[test]
#[ignore = "needs PostgreSQL"]
fn record() {
    fs::write(data("tpch.txt"), digests(postgres())).unwrap();
}

/// Prints the least of three interleaved times of each query at scale 0.05. `PALISADE_PORT` names a
/// node, which must be optimized.
#[test]
#[ignore = "needs PostgreSQL and a cluster"]
fn compare_times() {
    let own = env::var("PALISADE_PORT").expect("the port of a node").parse().unwrap();
    let mut wires = [own, postgres()].map(|port| loaded(port, 0.05));
    for number in 1..=22 {
        let mut least_ms = [f64::INFINITY; 2];
        for _ in 0..3 {
            let answers = [0, 1].map(|server| {
                let (began, answer) = (Instant::now(), digest(&mut wires[server], number));
                least_ms[server] = least_ms[server].min(began.elapsed().as_secs_f64() * 1000.0);
                answer
            });
            assert_eq!(answers[0], answers[1]);
        }
        let [own, theirs] = least_ms;
        println!(
            "{number:2}: {own:7.1} ms, {theirs:6.1} ms in PostgreSQL, {:5.1} times",
            own / theirs
        );
    }
}
