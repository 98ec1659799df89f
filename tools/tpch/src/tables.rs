//! The tables, and their rows as data for `COPY`.

use std::{fmt::Display, iter, sync::LazyLock};

use tpchgen::{
    distribution::Distributions,
    generators::{
        CustomerGenerator, LineItemGenerator, NationGenerator, OrderGenerator, PartGenerator,
        PartSuppGenerator, RegionGenerator, SupplierGenerator,
    },
    text::TextPool,
};

/// Below this scale, the generator repeats keys of `partsupp`.
pub const MIN_SCALE: f64 = 0.01;

const CHUNK_ROWS: usize = 20_000;

/// The text from which comments are cut. That of the specification has 300 MiB.
static TEXTS: LazyLock<TextPool> =
    LazyLock::new(|| TextPool::new(1 << 20, Distributions::static_default()));

/// The statements that create the tables and two indexes.
pub const TABLES: &str = "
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

/// Some rows of one table.
#[derive(Debug)]
pub struct Chunk {
    table: &'static str,
    /// One for each row.
    pub lines: String,
}

impl Chunk {
    /// Returns the statement that takes the lines.
    pub fn statement(&self) -> String {
        format!("COPY {} FROM STDIN (DELIMITER '|')", self.table)
    }
}

/// Returns all rows at a scale, which must be at least [`MIN_SCALE`]. At scale 1, `lineitem` has
/// six million rows.
pub fn chunks(scale: f64) -> impl Iterator<Item = Chunk> {
    let (words, texts) = (Distributions::static_default(), &*TEXTS);
    macro_rules! rows {
        ($generator:ident($($argument:expr),*)) => {
            $generator::new_with_distributions_and_text_pool($($argument),*).into_iter()
        };
    }
    let supplies = PartSuppGenerator::new_with_text_pool(scale, 1, 1, texts).into_iter();
    let tables = [
        chunks_of("region", rows!(RegionGenerator(words, texts))),
        chunks_of("nation", rows!(NationGenerator(words, texts))),
        chunks_of("part", rows!(PartGenerator(scale, 1, 1, words, texts))),
        chunks_of("supplier", rows!(SupplierGenerator(scale, 1, 1, words, texts))),
        chunks_of("partsupp", supplies),
        chunks_of("customer", rows!(CustomerGenerator(scale, 1, 1, words, texts))),
        chunks_of("orders", rows!(OrderGenerator(scale, 1, 1, words, texts))),
        chunks_of("lineitem", rows!(LineItemGenerator(scale, 1, 1, words, texts))),
    ];
    tables.into_iter().flatten()
}

fn chunks_of(
    table: &'static str,
    mut rows: impl Iterator<Item = impl Display> + 'static,
) -> Box<dyn Iterator<Item = Chunk>> {
    Box::new(iter::from_fn(move || {
        let mut lines = String::new();
        for row in rows.by_ref().take(CHUNK_ROWS) {
            lines += row.to_string().trim_end_matches('|');
            lines.push('\n');
        }
        (!lines.is_empty()).then_some(Chunk { table, lines })
    }))
}
