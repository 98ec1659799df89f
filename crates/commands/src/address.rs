//! The values of `--connect`.

use std::{
    env, fmt,
    path::{Path, PathBuf},
};

use palisade_map::Endpoint;

/// The address of a database.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Address {
    /// At least one node.
    Cluster(Vec<Endpoint>),
    Directory(PathBuf),
    Memory,
}

impl Address {
    /// Parses the values of a repeated flag. Several values must all name nodes.
    pub(crate) fn parse(values: &[String]) -> Result<Self, String> {
        let mut nodes = Vec::new();
        for value in values {
            match Self::parse_one(value.trim())? {
                Self::Cluster(more) => nodes.extend(more),
                only if values.len() == 1 => return Ok(only),
                other => return Err(format!("{other} can't be combined with another address")),
            }
        }
        Ok(Self::Cluster(nodes))
    }

    fn parse_one(text: &str) -> Result<Self, String> {
        if text == "mem:" {
            return Ok(Self::Memory);
        }
        if let Some(path) = text.strip_prefix("file:").filter(|path| !path.is_empty()) {
            // No shell expands the tilde in the middle of this word.
            return Ok(Self::Directory(match Path::new(path).strip_prefix("~") {
                Ok(rest) => env::home_dir().ok_or("`~` is unknown: set HOME")?.join(rest),
                Err(_) => path.into(),
            }));
        }
        let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        let nodes: Option<Vec<_>> = names.map(node).collect();
        nodes.filter(|nodes| !nodes.is_empty()).map(Self::Cluster).ok_or_else(|| {
            format!(
                "{text:?} is not a database address: use HOST:PORT, \
                 palisade://HOST:PORT,HOST:PORT, file:DIRECTORY or mem:"
            )
        })
    }
}

fn node(name: &str) -> Option<Endpoint> {
    name.trim_start_matches("palisade://").trim_end_matches('/').parse().ok()
}

/// The form that the library takes.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(nodes) => {
                let nodes: Vec<_> = nodes.iter().map(Endpoint::to_string).collect();
                write!(f, "palisade://{}", nodes.join(","))
            }
            Self::Directory(path) => write!(f, "file:{}", path.display()),
            Self::Memory => f.write_str("mem:"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(values: &[&str]) -> Result<String, String> {
        let values: Vec<_> = values.iter().map(ToString::to_string).collect();
        Address::parse(&values).map(|address| address.to_string())
    }

    #[test]
    fn lists_of_nodes_are_joined_and_paths_stay_whole() {
        let joined = parse(&["a:1, [::1]:2", "palisade://b:3,c:4/"]);
        assert_eq!(joined.unwrap(), "palisade://a:1,[::1]:2,b:3,c:4");
        assert_eq!(parse(&["file:a,b"]).unwrap(), "file:a,b");
        assert!(parse(&["mem:", "a:1"]).is_err());
        for text in ["", "data", "file:", "palisade://", "http://a:1", "a:70000", ":1", "a?b:1"] {
            assert!(parse(&[text]).is_err(), "{text}");
        }
    }
}
