//! Random rows, indexes and queries over one type, which compare its keys with its operators.

use fastrand::Rng;

/// A type, with the lists of its constants and of its expressions. `#` stands for an operand.
struct Case {
    ty: &'static str,
    constants: &'static str,
    expressions: &'static str,
}

const DEFINITIONS: &str = "ROLLBACK; CREATE EXTENSION citext; \
    CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TYPE pair AS (n int, m mood, t text); \
    CREATE DOMAIN word AS text CHECK (VALUE <> 'no')";

const CASES: [Case; 11] = [
    Case {
        ty: "numeric",
        constants: "NaN;Infinity;-Infinity;0;-1.5;2;100",
        expressions: "# + #;# - #;# * #;# % nullif(#, 0);sign(#);round(#, 1);#::float8",
    },
    Case {
        ty: "inet",
        constants: "10.0.0.1;10.0.0.1/8;10.0.0.0/9;9.1.1.1/32;0.0.0.0/0;::1;fe80::1/10;::/0",
        expressions: "# << #;# >>= #;# && #;network(#);broadcast(#);abbrev(#);~#;set_masklen(#, 7)",
    },
    Case {
        ty: "cidr",
        constants: "10/8;10.0/9;10.128/9;9.1.1.1;0/0;::1;fe80::/10",
        expressions: "# <<= #;host(#);abbrev(#);hostmask(#);set_masklen(#, 5);#::inet",
    },
    Case {
        ty: "varbit",
        constants: ";0;1;00;01;10000000;100000000;100000001",
        expressions: "# || #;~#;# << 3;# >> 1;position(# IN #);substring(# FROM 2);#::bit(4)::int",
    },
    Case {
        ty: "timetz",
        constants: "10:00+02;09:00+01;08:00+00;00:00+14;24:00-12;23:59:59.5+05:30",
        expressions: "# + interval '14 h';# AT TIME ZONE 'UTC';extract(epoch FROM #);#::time",
    },
    Case {
        ty: "citext",
        constants: ";a;A;aB;Ab;b;É;é;Z",
        expressions: "# LIKE #;# ~ #;strpos(#, #);# = #::text;upper(#);initcap(#)",
    },
    Case {
        ty: "int[]",
        constants: "{};{1};{1,2};{1,NULL};{{1,2}};{{1},{2}};[2:3]={1,2};{{1,2},{3,4}};{2}",
        expressions: "(#)[2];(#)[1][2];(#)[2:];(#)[1:1][:1];array_dims(#);# @> #;to_json(#)",
    },
    Case {
        ty: "mood[]",
        constants: "{};{sad};{glad};{sad,glad};{NULL};{{glad},{sad}}",
        expressions: "(#)[1];# && #;cardinality(#);#::text[]",
    },
    Case {
        ty: "pair",
        constants: "(,,);(1,,);(1,sad,);(1,glad,a);(,sad,);(-1,,\"\");(,,b)",
        expressions: "(#).m;(#).n + (#).n;# IS NULL;# IS NOT NULL;to_jsonb(#)",
    },
    Case {
        ty: "pair[]",
        constants: "{};{NULL};{\"(,,)\"};{\"(1,,)\"};{\"(1,,)\",NULL};{\"(1,sad,a)\"}",
        expressions: "(#)[1].n;# || #;to_json(#)",
    },
    Case {
        ty: "word",
        constants: ";a;Ä;ä;ß;a b",
        expressions: "(# || #)::word;lower(#);upper(#);initcap(#);# ILIKE #;# ~* #",
    },
];

struct Generator {
    random: Rng,
    case: &'static Case,
}

impl Generator {
    fn pick(&mut self, choices: &'static str) -> &'static str {
        self.random.choice(Vec::from_iter(choices.split(';'))).unwrap()
    }

    fn constant(&mut self) -> String {
        match self.random.u8(..8) {
            0 => format!("NULL::{}", self.case.ty),
            _ => format!("'{}'::{}", self.pick(self.case.constants), self.case.ty),
        }
    }

    fn direction(&mut self) -> &'static str {
        self.pick(";; DESC; NULLS FIRST; DESC NULLS LAST")
    }

    fn condition(&mut self) -> String {
        format!("{} {} {}", self.pick("a;a;b"), self.pick("=;=;<;<=;>;>=;<>"), self.constant())
    }

    fn expression(&mut self) -> String {
        let mut parts = self.pick(self.case.expressions).split('#');
        let first = parts.next().unwrap().to_owned();
        parts.fold(first, |text, part| text + self.pick("a;b") + part)
    }

    fn statement(&mut self) -> String {
        match self.random.u8(..9) {
            0 => format!("CREATE INDEX ON typed (a{}, b{})", self.direction(), self.direction()),
            1 => format!("UPDATE typed SET b = {} WHERE {}", self.constant(), self.condition()),
            2 => "SELECT min(id), count(*) FROM typed GROUP BY a ORDER BY a".to_owned(),
            3 => "SELECT x.id, y.id FROM typed x JOIN typed y ON x.a = y.b".to_owned(),
            4..6 => format!("SELECT id, ({})::text FROM typed", self.expression()),
            _ => format!(
                "SELECT id, a::text FROM typed WHERE {} ORDER BY typed.a{}, id",
                self.condition(),
                self.direction()
            ),
        }
    }
}

/// Successive seeds take the types in turn.
pub(crate) fn statements(seed: u64) -> Vec<String> {
    let case = &CASES[seed as usize % CASES.len()];
    let mut generator = Generator { random: Rng::with_seed(seed), case };
    let key = generator.pick("PRIMARY KEY (id);PRIMARY KEY (a, id);UNIQUE (a, b)");
    let mut all = vec![
        DEFINITIONS.to_owned(),
        format!("CREATE TABLE typed (id int, a {0}, b {0}, {key})", case.ty),
    ];
    for id in 0..16 {
        let (a, b) = (generator.constant(), generator.constant());
        all.push(format!("INSERT INTO typed VALUES ({id}, {a}, {b})"));
    }
    all.extend((0..40).map(|_| generator.statement()));
    all
}
