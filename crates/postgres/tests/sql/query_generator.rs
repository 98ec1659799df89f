//! Random queries for the rewrites and the optimizer: nested and correlated subqueries, outer
//! joins, groups, unions and windows, over skewed columns with NULLs. No answer depends on the
//! plan.

use fastrand::Rng;

const TABLES: [&str; 3] = ["r0", "r1", "r2"];

/// Each table and each subquery in `FROM` has these columns.
const COLUMNS: &str = "id;a;a;b;b;c";

/// Returns the statements that create and fill the tables. The indexes change no row.
pub(crate) fn tables(seed: u64, has_indexes: bool) -> Vec<String> {
    let (mut random, mut all) = (Rng::with_seed(seed), Vec::new());
    for table in TABLES {
        all.push(format!(
            "CREATE TABLE {table} (id int PRIMARY KEY, a int, b int8, c int NOT NULL)"
        ));
        let rows = random.choice([0, 3, 12, 25, 25, 40]).unwrap();
        let row = |id| {
            // Small values are far more frequent.
            let [a, b, c] = [8, 30, 5].map(|most| (random.f64().powi(3) * f64::from(most)) as i32);
            let [a, b] =
                [a, b].map(|own| if random.u8(..6) == 0 { "NULL".into() } else { own.to_string() });
            format!("({id}, {a}, {b}, {c})")
        };
        let rows = Vec::from_iter((0..rows).map(row));
        all.extend(
            (!rows.is_empty()).then(|| format!("INSERT INTO {table} VALUES {}", rows.join(", "))),
        );
        for columns in ["a", "b DESC", "c, a", "a, b", "(a + c)"] {
            if random.bool() && has_indexes {
                all.push(format!("CREATE INDEX ON {table} ({columns})"));
            }
        }
    }
    all
}

pub(crate) fn queries(seed: u64) -> Vec<String> {
    let mut generator =
        Generator { random: Rng::with_seed(!seed), visible: Vec::new(), aliases: 0 };
    (0..60).map(|_| generator.statement()).collect()
}

struct Generator {
    random: Rng,
    /// The relations that an expression may name, the innermost last.
    visible: Vec<String>,
    aliases: usize,
}

impl Generator {
    fn pick<'a>(&mut self, choices: &'a str) -> &'a str {
        self.random.choice(Vec::from_iter(choices.split(';'))).unwrap()
    }

    fn column_of(&mut self, relation: usize) -> String {
        let column = self.pick(COLUMNS);
        format!("{}.{column}", self.visible[relation])
    }

    /// Returns a column of the innermost relation.
    fn own_column(&mut self) -> String {
        self.column_of(self.visible.len() - 1)
    }

    fn column(&mut self) -> String {
        let relation = self.random.usize(..self.visible.len());
        self.column_of(relation)
    }

    fn constant(&mut self) -> &'static str {
        self.pick("0;0;1;2;3;7;20")
    }

    fn value(&mut self, depth: u8) -> String {
        match self.random.u8(..if depth == 0 { 7 } else { 10 }) {
            0 => format!("coalesce({}, {})", self.column(), self.constant()),
            1 => format!("({} + {})", self.column(), self.column()),
            2..7 => self.column(),
            7 => {
                let (test, value) = (self.condition(depth - 1), self.value(depth));
                format!("CASE WHEN {test} THEN {value} END")
            }
            _ => self.subquery(depth - 1, |own| {
                let column = own.own_column();
                match own.pick("count;min;max;first") {
                    "first" => {
                        (column.clone(), format!("ORDER BY {column} DESC NULLS LAST LIMIT 1"))
                    }
                    aggregate => (format!("{aggregate}({column})"), String::new()),
                }
            }),
        }
    }

    /// `parts` returns the list of `SELECT`, and the clauses after `WHERE`.
    fn subquery(&mut self, depth: u8, parts: impl FnOnce(&mut Self) -> (String, String)) -> String {
        let outer = self.column();
        let hidden = (self.random.u8(..4) == 0).then(|| std::mem::take(&mut self.visible));
        let count = self.visible.len();
        let from = self.from(depth, 2);
        let mut conditions = vec![self.condition(depth)];
        if hidden.is_none() {
            conditions.push(format!("{} {} {outer}", self.own_column(), self.pick("=;=;=;<")));
        }
        let (list, clauses) = parts(self);
        self.visible.truncate(count);
        self.visible.extend(hidden.into_iter().flatten());
        let first = self.random.usize(..conditions.len());
        format!("(SELECT {list} FROM {from} WHERE {} {clauses})", conditions[first..].join(" AND "))
    }

    fn condition(&mut self, depth: u8) -> String {
        let not = self.pick(";NOT");
        match self.random.u8(..if depth == 0 { 10 } else { 17 }) {
            0..3 => format!("{} {} {}", self.column(), self.pick("=;=;<;>=;<>"), self.constant()),
            3 | 4 => format!("{} {} {}", self.column(), self.pick("=;=;<="), self.value(depth)),
            5 => format!("{} IS {not} NULL", self.column()),
            6 => format!("{} {not} IN (1, 2, {})", self.column(), self.pick("0;5;NULL")),
            7 => {
                let [common, a, b] = [(); 3].map(|()| self.condition(0));
                format!("({common} AND {a} OR {b} {})", self.pick(&format!(";AND {common}")))
            }
            8 => format!("({}, {}) {} (1, 2)", self.column(), self.column(), self.pick(">;<=")),
            9 => format!("({} = 1 OR {} = 2) IS {not} TRUE", self.column(), self.column()),
            10..13 => {
                let parts =
                    |own: &mut Self| ("1".to_owned(), own.pick(";;LIMIT 1;OFFSET 1").to_owned());
                format!("{not} EXISTS {}", self.subquery(depth - 1, parts))
            }
            13..16 => {
                let (left, test) = (self.value(0), self.pick("IN;IN;NOT IN;NOT IN;> ANY;<> ALL"));
                let parts = |own: &mut Self| {
                    (format!("{} {}", own.pick(";DISTINCT"), own.own_column()), String::new())
                };
                format!("{left} {test} {}", self.subquery(depth - 1, parts))
            }
            _ => {
                let left = format!("({}, {})", self.column(), self.column());
                let parts = |own: &mut Self| {
                    (format!("{}, {}", own.own_column(), own.column()), String::new())
                };
                format!("{left} {not} IN {}", self.subquery(depth - 1, parts))
            }
        }
    }

    /// Returns a query with the columns of a table. It may name the visible relations.
    fn derived(&mut self, depth: u8) -> String {
        let count = self.visible.len();
        let from = self.from(depth, 2);
        let [id, a, b, c] = [(); 4].map(|()| self.own_column());
        let rest = format!(
            "FROM {from} WHERE {}",
            if self.random.bool() { self.condition(depth) } else { "true".into() }
        );
        let plain = format!("{id} id, {a} a, {b} b, {c} c");
        let query = match self.random.u8(..9) {
            0 => format!("SELECT {id} id, {a} a, count({b}) b, max({c}) c {rest} GROUP BY 1, 2"),
            1 => format!("SELECT DISTINCT {plain} {rest}"),
            2 => format!("SELECT {plain} {rest} ORDER BY 1, 2, 3, 4 LIMIT 5"),
            3 => format!(
                "SELECT {id} id, {a} a, rank() OVER (PARTITION BY {a} ORDER BY {b}) b, {c} c {rest}"
            ),
            4 | 5 => {
                let operator = self.pick("UNION ALL;UNION ALL;UNION;EXCEPT;INTERSECT ALL");
                format!("SELECT {plain} {rest} {operator} TABLE {}", self.pick("r0;r1;r2"))
            }
            6 => {
                format!("SELECT {id} id, {} a, 1 b, {} c {rest}", self.value(depth), self.value(0))
            }
            7 => format!(
                "WITH w AS (SELECT {plain} {rest}) SELECT w.* FROM w {}",
                self.pick(";JOIN w v USING (id)")
            ),
            _ => format!("SELECT {plain} {rest}"),
        };
        self.visible.truncate(count);
        query
    }

    /// Returns an item of `FROM`, and makes it visible. It sees the relations before `own`, and if
    /// it is lateral also the others.
    fn item(&mut self, depth: u8, own: usize, may_be_lateral: bool) -> String {
        let source = match self.random.u8(..if depth == 0 { 1 } else { 4 }) {
            0 | 1 => self.pick("r0;r1;r2").to_owned(),
            2 if may_be_lateral => format!("LATERAL ({})", self.derived(depth - 1)),
            _ => {
                let siblings = self.visible.split_off(own);
                let query = self.derived(depth - 1);
                self.visible.extend(siblings);
                format!("({query})")
            }
        };
        self.aliases += 1;
        self.visible.push(format!("x{}", self.aliases));
        format!("{source} x{}", self.aliases)
    }

    fn from(&mut self, depth: u8, max_items: u8) -> String {
        let own = self.visible.len();
        let mut from = self.item(depth, own, false);
        for _ in 0..self.random.u8(..max_items) {
            let join = self.pick("JOIN;JOIN;LEFT JOIN;LEFT JOIN;RIGHT JOIN;FULL JOIN");
            let earlier = self.random.usize(own..self.visible.len());
            let left = self.column_of(earlier);
            let item = self.item(depth, own, !join.starts_with(['R', 'F']));
            from += &format!(" {join} {item} ON {left} = {}", self.own_column());
            // PostgreSQL refuses a full join whose equality it can simplify away.
            if self.random.u8(..3) == 0 && join != "FULL JOIN" {
                from += &format!(" AND {}", self.condition(depth.saturating_sub(1)));
            }
        }
        from
    }

    fn statement(&mut self) -> String {
        self.visible.clear();
        let depth = self.random.u8(1..=2);
        let from = self.from(depth, 5 - depth);
        let conditions = Vec::from_iter((0..self.random.u8(..3)).map(|_| self.condition(depth)));
        let rest = format!(
            "FROM {from} WHERE true {}",
            String::from_iter(conditions.iter().map(|own| format!(" AND {own}")))
        );
        let (first, second) = (self.column(), self.value(depth));
        match self.random.u8(..6) {
            0 => format!(
                "SELECT {first}, count(*), sum({second}) {rest} GROUP BY 1 ORDER BY 1 LIMIT 9"
            ),
            1 => format!("SELECT {}({first}) {rest}", self.pick("min;max;count")),
            2 => {
                format!("SELECT {first} {rest} ORDER BY 1 {} LIMIT 4 OFFSET 1", self.pick(";DESC"))
            }
            _ => format!("SELECT {first}, {second} {rest} ORDER BY 1, 2"),
        }
    }
}
