//! The standard set.

use crate::{error::SuiteError, scaling::GROUPS};

/// Cases that share a table.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Section {
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    /// The one workload of a section that compares settings.
    compared: Option<&'static str>,
    /// Arguments of `palisade bench` for all its cases.
    common: &'static str,
    /// The name and the further arguments of each case.
    cases: &'static [(&'static str, &'static str)],
}

static SECTIONS: [Section; 6] = [
    Section {
        name: "keys",
        title: "Puts and gets",
        compared: None,
        common: "",
        cases: &[
            ("put, 1 client", "--workload put --clients 1"),
            ("put, 64 clients", "--workload put --clients 64"),
            ("put, 256 clients", "--workload put --clients 256"),
            ("get, 1 client", "--workload get --clients 1"),
            ("get, 64 clients", "--workload get --clients 64"),
            ("get, 256 clients", "--workload get --clients 256"),
        ],
    },
    Section {
        name: "ycsb",
        title: "YCSB, 64 clients",
        compared: None,
        common: "--clients 64",
        cases: &[
            ("YCSB A: 50% updates", "--workload ycsb-a"),
            ("YCSB B: 5% updates", "--workload ycsb-b"),
            ("YCSB C: only reads", "--workload ycsb-c"),
            ("YCSB D: latest rows", "--workload ycsb-d"),
            ("YCSB E: short scans", "--workload ycsb-e"),
            ("YCSB F: read-modify-write", "--workload ycsb-f"),
        ],
    },
    Section {
        name: "transactions",
        title: "Transactions over two ranges, 64 clients",
        compared: None,
        common: "--clients 64",
        cases: &[
            ("transfer", "--workload bank"),
            ("transfer, one-shot", "--workload bank-one-shot"),
            ("add to distinct rows", "--workload distinct-add --ranges 1"),
            ("add to a hot row", "--workload hot-add --ranges 1"),
            ("update distinct rows", "--workload distinct-update --ranges 1"),
            ("update a hot row", "--workload hot-update --ranges 1"),
        ],
    },
    Section {
        name: "tpc",
        title: "TPC-B with 16 clients, and TPC-C with 20",
        compared: None,
        common: "--ranges 3",
        cases: &[
            ("TPC-B, scale 10", "--workload tpcb --keys 1000000 --value-bytes 100 --clients 16"),
            ("TPC-B, scale 10, one-shot", "--workload tpcb-one-shot --keys 1000000 --clients 16"),
            ("TPC-C, 2 warehouses", "--workload tpcc --warehouses 2"),
        ],
    },
    Section {
        name: "embedded",
        title: "Embedded in a directory",
        compared: None,
        // Each run has a new working directory.
        common: "--connect file:database",
        cases: &[
            ("embedded get, 1 client", "--workload get --clients 1"),
            ("embedded put, 1 client", "--workload put --clients 1"),
            ("embedded put, 64 clients", "--workload put --clients 64"),
            ("embedded transfer, 16 clients", "--workload bank --clients 16"),
        ],
    },
    Section {
        name: "settings",
        title: "Settings of a cluster",
        compared: Some("put, 256 clients"),
        common: "--workload put --clients 256",
        cases: &[
            ("defaults", ""),
            ("direct log", "--log-backend direct"),
            ("epoll", "--executor epoll"),
            ("two shards", "--shards 2"),
            ("fixed clock bound", "--clock-bound 50us"),
        ],
    },
];

/// One command of the standard set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    pub(crate) section: &'static Section,
    name: &'static str,
    arguments: &'static str,
}

impl Case {
    /// Returns the cases that match any of the patterns, or all if there is no pattern.
    pub(crate) fn select(patterns: &[String]) -> Result<Vec<Self>, SuiteError> {
        if let Some(unknown) = patterns.iter().find(|it| !Self::all().any(|case| case.matches(it)))
        {
            let list: String = Self::all()
                .map(|case| format!("\n  {}: {}", case.section.name, case.name))
                .collect();
            let message = format!(
                "no case matches {unknown:?}; the groups and cases are:{list}\n  \
                 only if they are named: {}",
                GROUPS.join(", ")
            );
            return Err(SuiteError::Invalid(message));
        }
        let is_chosen = |case: &Self| patterns.iter().any(|pattern| case.matches(pattern));
        Ok(Self::all().filter(|case| patterns.is_empty() || is_chosen(case)).collect())
    }

    /// Returns the row and the column of the case in the table of its section.
    pub(crate) fn labels(&self) -> [&'static str; 2] {
        self.section.compared.map_or([self.name, "Palisade"], |workload| [workload, self.name])
    }

    /// Returns the arguments of `palisade bench`.
    pub(crate) fn arguments(&self, seconds: u64) -> Vec<String> {
        let line = format!("{} {} --seconds {seconds}", self.arguments, self.section.common);
        line.split_whitespace().map(str::to_owned).collect()
    }

    fn all() -> impl Iterator<Item = Self> {
        SECTIONS.iter().flat_map(|section| {
            section.cases.iter().map(move |&(name, arguments)| Self { section, name, arguments })
        })
    }

    /// Matches from the start of a word, without letter case and punctuation: `tpcc` matches
    /// `TPC-C`, and `hot` does not match `one-shot`.
    fn matches(&self, pattern: &str) -> bool {
        let plain = |text: &str| text.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
        let starts = self.name.match_indices([' ', '-']).map(|(at, _)| at).chain([0]);
        let (pattern, mut tails) = (plain(pattern), starts.map(|at| plain(&self.name[at..])));
        self.section.name == pattern || tails.any(|tail| tail.starts_with(&pattern))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_select_groups_and_cases_and_each_must_match() {
        let select = |patterns: [&str; 2]| Case::select(&patterns.map(str::to_owned));
        assert_eq!(select(["Keys", "tpcc"]).unwrap().len(), 7);
        assert_eq!(select(["ycsb-a", "hot"]).unwrap().len(), 3);
        let error = select(["keys", "tpch"]).unwrap_err().to_string();
        assert!(error.contains("\"tpch\"") && error.contains("settings: epoll"), "{error}");
    }
}
