//! Random schemas, rows, writes and queries, whose answers do not depend on the plan.

use fastrand::Rng;

/// The columns of each table after `id`. The first letter is the kind: integer, number, string,
/// boolean or date.
const COLUMNS: [(&str, &str); 7] = [
    ("i1", "int"),
    ("i2", "bigint"),
    ("n1", "numeric(6,2)"),
    ("s1", "text"),
    ("s2", "varchar(8)"),
    ("b1", "bool"),
    ("d1", "date"),
];

/// For each kind, its constants, and its expressions with a kind after each `$`.
#[rustfmt::skip]
const KINDS: [(char, &str, &str); 5] = [
    ('i', "0;1;2;3;5;(-1);(-4);7;300",
     "($i + $i);($i - $i);($i * 3);($i / nullif($i, 0));($i % 3);abs($i);length($s);($d - $d);\
      strpos($s, $s);$n::int;extract(dow FROM $d)::int;$b::int;\
      (jsonb_build_array($i, $i) ->> $i::int)::int"),
    ('n', "0.00;1.50;(-2.25);3.00;10.10",
     "($n + $n);($n - $i);round($n * $n, 2);round($n / nullif($i, 0), 2);abs($n)"),
    ('s', "'';'a';'ab';'b';'B';'a b';'é';'abc'",
     "($s || $s);upper($s);substr($s, 2);left($s, $i::int);replace($s, 'a', $s);$i::text;\
      concat($n, $b, $d);trim('a' FROM $s);(jsonb_build_object('a', $s, 'b', $n) ->> $s);\
      (jsonb_build_array($s, $b) || to_jsonb($d))::text"),
    ('b', "true;false",
     "($b AND $b);($b OR $b);(NOT $b);($i = $i);($i < $i);($i >= $n);($s <= $s);($s = $s);\
      ($d > $d);($i IS NULL);($s IS NOT NULL);($i BETWEEN $i AND $i);($i IN ($i, $i, 2));\
      ($s NOT IN ('a', $s));($s LIKE 'a%');($i IS DISTINCT FROM $i);($b IS NOT TRUE);\
      ($i <> ALL (ARRAY[$i, $i]));(jsonb_build_array($i, $s, 1) @> to_jsonb($n));\
      (to_jsonb($i) < to_jsonb($n))"),
    ('d', "date '2020-02-28';date '2020-03-01';date '1999-12-31'",
     "($d + $i::int % 400);date_trunc('month', $d)::date;($d + interval '1 month')::date"),
];

struct Generator {
    random: Rng,
    aliases: Vec<String>,
}

impl Generator {
    fn pick<'a>(&mut self, choices: &'a str) -> &'a str {
        self.random.choice(Vec::from_iter(choices.split(';'))).unwrap()
    }

    fn some(
        &mut self,
        most: usize,
        separator: &str,
        mut item: impl FnMut(&mut Self) -> String,
    ) -> String {
        Vec::from_iter((0..self.random.usize(1..=most)).map(|_| item(self))).join(separator)
    }

    fn any_column(&mut self) -> &'static str {
        self.random.choice(COLUMNS).unwrap().0
    }

    fn kind(&mut self) -> char {
        self.any_column().chars().next().unwrap()
    }

    fn constant(&mut self, kind: char) -> String {
        let (_, ty) = COLUMNS.into_iter().find(|it| it.0.starts_with(kind)).unwrap();
        let value = if self.random.u8(..8) == 0 {
            "NULL"
        } else {
            self.pick(KINDS.iter().find(|it| it.0 == kind).unwrap().1)
        };
        if value == "NULL" || kind == 's' { format!("{value}::{ty}") } else { value.to_owned() }
    }

    fn column(&mut self, kind: char) -> String {
        let names = Vec::from_iter(
            COLUMNS.iter().map(|it| it.0).chain(["id"]).filter(|it| it.starts_with(kind)),
        );
        format!(
            "{}.{}",
            self.random.choice(&self.aliases).unwrap(),
            self.random.choice(names).unwrap()
        )
    }

    fn fill(&mut self, template: &str, depth: u8) -> String {
        let mut parts = template.split('$');
        parts.next().unwrap().to_owned()
            + &String::from_iter(
                parts.map(|it| self.expr(it.chars().next().unwrap(), depth) + &it[1..]),
            )
    }

    fn expr(&mut self, kind: char, depth: u8) -> String {
        match self.random.u8(..if depth == 0 { 4 } else { 14 }) {
            0 => self.constant(kind),
            1..4 => self.column(kind),
            4 => {
                let template = self.pick(
                    "coalesce($k, $k);greatest($k, $k);CASE WHEN $b THEN $k \
                    ELSE $k END;CASE $i WHEN 1 THEN $k END",
                );
                self.fill(&template.replace("$k", &format!("${kind}")), depth - 1)
            }
            5 => self.subquery(kind, depth - 1),
            _ => {
                let template = self.pick(KINDS.iter().find(|it| it.0 == kind).unwrap().2);
                self.fill(template, depth - 1)
            }
        }
    }

    fn table(&mut self) -> String {
        self.aliases.push(format!("a{}", self.aliases.len()));
        format!(
            "{} {}",
            self.pick("t0;t1;t2;t0;t1;t2;v;(SELECT * FROM t1 ORDER BY id LIMIT 9)"),
            self.aliases.last().unwrap()
        )
    }

    fn subquery(&mut self, kind: char, depth: u8) -> String {
        let (left, table) = (self.expr('i', 0), self.table());
        let (own, rest) = (
            self.aliases.last().unwrap().clone(),
            format!("FROM {table} WHERE {}", self.condition(depth)),
        );
        self.aliases.pop();
        match kind {
            'b' if self.random.bool() => format!("EXISTS (SELECT {rest})"),
            'b' => {
                format!("({left} {} (SELECT {own}.i1 {rest}))", self.pick("IN;NOT IN;< ALL;>= ANY"))
            }
            _ => format!("(SELECT {}({own}.{kind}1) {rest})", self.pick("min;max")),
        }
    }

    /// Most of its parts suit an index.
    fn condition(&mut self, depth: u8) -> String {
        self.some(3, " AND ", |it| match (it.kind(), it.random.u8(..6)) {
            (_, 0) => it.expr('b', depth),
            (kind, 5) => it.alternatives(kind),
            (kind, 1) => {
                format!("{} IN ({})", it.column(kind), it.some(4, ", ", |it| it.constant(kind)))
            }
            (kind, _) => {
                format!("{} {} {}", it.column(kind), it.pick("=;=;<;<=;>;>="), it.expr(kind, 0))
            }
        })
    }

    /// Returns conditions on one column, of which any may hold.
    fn alternatives(&mut self, kind: char) -> String {
        let column = self.column(kind);
        let branches = self.some(3, " OR ", |it| {
            let test = match it.random.u8(..6) {
                0 => "IS NULL".to_owned(),
                1 | 2 if kind == 's' => {
                    format!("LIKE {} || '{}'", it.constant(kind), it.pick("%;_;"))
                }
                1 | 3 => format!("BETWEEN {} AND {}", it.constant(kind), it.constant(kind)),
                _ => format!("{} {}", it.pick("=;=;<;>="), it.constant(kind)),
            };
            let further = (it.random.u8(..4) == 0).then(|| format!(" AND {}", it.condition(0)));
            format!("{column} {test}{}", further.unwrap_or_default())
        });
        format!("({branches})")
    }

    fn from(&mut self) -> String {
        let mut from = self.table();
        for _ in 0..self.random.u8(..3) {
            let (kind, join) = (self.kind(), self.pick("JOIN;JOIN;LEFT JOIN;RIGHT JOIN;FULL JOIN"));
            let (left, table) = (self.column(kind), self.table());
            let right = format!(
                "{}.{}",
                self.aliases.last().unwrap(),
                if kind == 'i' { "id".to_owned() } else { format!("{kind}1") }
            );
            from += &format!(" {join} {table} ON {left} = {right}");
            if self.random.bool() {
                from += &format!(" AND {}", self.expr('b', 1));
            }
        }
        from + &if self.random.u8(..4) > 0 {
            format!(" WHERE {}", self.condition(2))
        } else {
            String::new()
        }
    }

    fn select(&mut self, list: &str, depth: u8) -> String {
        self.aliases.clear();
        let from = self.from();
        format!("SELECT {} FROM {from}", self.fill(list, depth))
    }

    fn direction(&mut self) -> &'static str {
        self.pick(";; DESC; DESC; NULLS FIRST; DESC NULLS LAST")
    }

    /// Only an order without ties fixes the positions of rows.
    fn windows(&mut self) -> String {
        self.aliases = vec!["a0".to_owned()];
        let (unit, last_key, calls) = if self.random.bool() {
            (
                "ROWS",
                ", id",
                "row_number();lag($s, 2);lead($i, 1, 0);ntile(3);nth_value($d, 2);array_agg($i)",
            )
        } else {
            (
                self.pick("RANGE;GROUPS"),
                "",
                "rank();dense_rank();cume_dist();sum($n);min($s);count($i)",
            )
        };
        let query = format!(
            "SELECT id, {} OVER ({} ORDER BY i1{}{last_key} {unit} BETWEEN {} AND {}) FROM {} a0",
            self.pick(calls),
            self.pick(";PARTITION BY b1;PARTITION BY s1"),
            self.direction(),
            self.pick("UNBOUNDED PRECEDING;2 PRECEDING;CURRENT ROW;1 FOLLOWING"),
            self.pick("1 PRECEDING;CURRENT ROW;2 FOLLOWING;UNBOUNDED FOLLOWING"),
            self.pick("t0;t1;v")
        );
        self.fill(&query, 0)
    }

    /// Adds an index, changes a column, or uses the table `child` with its foreign key.
    fn migration(&mut self) -> String {
        let actions = "CASCADE;CASCADE;SET NULL;RESTRICT;NO ACTION";
        let (table, column) = (self.pick("t0;t1;t2"), self.any_column());
        match self.random.u8(..12) {
            0 => format!(
                "CREATE INDEX ON {table} ({column}) WHERE {}",
                self.pick("i1 > 0;b1;s1 IS NOT NULL")
            ),
            1 => format!(
                "CREATE INDEX ON {table} ({}, {column})",
                self.pick("upper(s1);abs(i1);(id % 3)")
            ),
            2 => format!(
                "ALTER TABLE {table} ALTER {}",
                self.pick("i1 TYPE int8;i2 TYPE int USING -i1;id TYPE int8")
            ),
            3 => format!(
                "ALTER TABLE child {}",
                self.pick("ADD x int DEFAULT 4;DROP x;ALTER x TYPE text")
            ),
            4..7 => format!(
                "DROP TABLE child; CREATE TABLE child (id int UNIQUE REFERENCES {table} (id) \
                 ON DELETE {} ON UPDATE {} {}, g int GENERATED ALWAYS AS (-id) STORED); \
                 INSERT INTO child SELECT id FROM {table} WHERE id % 5 < 3",
                self.pick(actions),
                self.pick(actions),
                self.pick(";INITIALLY DEFERRED")
            ),
            7 => format!("INSERT INTO child VALUES ({})", self.random.u8(..40)),
            _ => "TABLE child".to_owned(),
        }
    }

    /// A query with `ORDER BY` anywhere has a total order.
    fn query(&mut self) -> String {
        let kind = self.kind();
        let query = match self.random.u8(..9) {
            4 | 5 => self.windows(),
            6 => self.select(&format!("DISTINCT ON (1) ${kind}, $i"), 1),
            0 => {
                let aggregates = "count(*), sum(a0.id * 0 + $n), avg(a0.id * 0 + $i), \
                    max(a0.s1 || $s), count(DISTINCT $i) FILTER (WHERE $b)";
                self.select(&format!("${kind}, {aggregates}"), 1) + " GROUP BY 1"
            }
            1 => format!(
                "{} {} {}",
                self.select("$i, $s", 1),
                self.pick("UNION;UNION ALL;EXCEPT;EXCEPT ALL;INTERSECT;INTERSECT ALL"),
                self.select("$i, $s", 1)
            ),
            2 => self.select(&format!("DISTINCT ${kind}, $b"), 1),
            3 => {
                self.aliases = vec!["a0".to_owned()];
                let (table, order) = (
                    self.pick("t0;t1;t2"),
                    self.some(2, ", ", |it| format!("{}{}", it.any_column(), it.direction())),
                );
                return format!(
                    "SELECT * FROM {table} a0 WHERE {} ORDER BY {order}, id{} LIMIT {}",
                    self.condition(0),
                    self.direction(),
                    self.pick("1;4;ALL;3 OFFSET 2")
                );
            }
            _ => {
                return self.select(&format!("${kind}, $i"), 3)
                    + &format!(" ORDER BY 1{}, 2 LIMIT 40", self.direction());
            }
        };
        query + " ORDER BY 1, 2"
    }

    fn row(&mut self) -> String {
        format!(
            "({}, {})",
            self.random.i32(-3..40),
            COLUMNS.map(|it| self.constant(it.0.chars().next().unwrap())).join(", ")
        )
    }

    fn write(&mut self) -> String {
        self.aliases = vec!["a0".to_owned()];
        let (table, column) = (self.pick("t0;t1;t2"), self.pick("i1;i2;s1;b1;d1"));
        let assignment = format!("{column} = {}", self.expr(column.chars().next().unwrap(), 0));
        match self.random.u8(..6) {
            0 => format!(
                "DELETE FROM {table} a0 WHERE {} AND id % 3 = 0 RETURNING id",
                self.condition(0)
            ),
            1 => format!(
                "UPDATE {table} a0 SET id = id + 1000 WHERE {} AND id < 100 AND id % 2 = 0",
                self.condition(0)
            ),
            2 => format!(
                "INSERT INTO {table} AS a0 VALUES {} ON CONFLICT (id) DO UPDATE SET {assignment} \
                 RETURNING *",
                self.row()
            ),
            3 => format!("INSERT INTO {table} VALUES {}", self.row()),
            _ => format!(
                "UPDATE {table} a0 SET {assignment} WHERE {} RETURNING id, {column}",
                self.condition(0)
            ),
        }
    }
}

pub(crate) fn statements(seed: u64) -> Vec<String> {
    let (mut it, mut all) =
        (Generator { random: Rng::with_seed(seed), aliases: Vec::new() }, Vec::new());
    let columns = COLUMNS.map(|(name, ty)| format!("{name} {ty}")).join(", ");
    for table in ["t0", "t1", "t2"] {
        all.push(format!(
            "CREATE TABLE {table} (id int {}, {columns})",
            it.pick("PRIMARY KEY;PRIMARY KEY;UNIQUE")
        ));
        all.push(format!(
            "INSERT INTO {table} VALUES {} ON CONFLICT DO NOTHING",
            it.some(50, ", ", Generator::row)
        ));
        for _ in 0..it.random.u8(..5) {
            all.push(format!(
                "CREATE INDEX ON {table} ({})",
                it.some(3, ", ", |it| format!("{}{}", it.any_column(), it.direction()))
            ));
        }
    }
    all.push(
        "CREATE VIEW v AS SELECT id, i1 + 1 AS i1, i2, n1, 'v'::text AS s1, s2, b1, d1 FROM \
        t0 WHERE id > 2"
            .to_owned(),
    );
    all.push("CREATE TABLE child (id int)".to_owned());
    all.extend((0..140).map(|_| match it.random.u8(..23) {
        20.. => it.migration(),
        0 => it.pick("BEGIN;BEGIN;COMMIT;COMMIT;ROLLBACK").to_owned(),
        1..5 => it.write(),
        _ => it.query(),
    }));
    all
}
