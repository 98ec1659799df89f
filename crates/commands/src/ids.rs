//! Parses ids in arguments as the output spells them, or as plain numbers.

use std::str::FromStr;

/// Parses `2`, `n2`, or `node 2`.
pub(crate) fn node(text: &str) -> Result<u16, String> {
    number(text, "node", 'n').ok_or_else(|| "a node is written as 2 or n2, up to 65535".to_owned())
}

/// Parses a node, or a replica such as `n2.0`. A node holds at most one replica of a range, so the
/// shard adds nothing.
pub(crate) fn node_of_replica(text: &str) -> Result<u16, String> {
    let replica = text.split_once('.').filter(|(_, shard)| shard.parse::<u16>().is_ok());
    node(replica.map_or(text, |(node, _)| node))
}

/// Parses `2`, `r2`, or `range 2`.
pub(crate) fn range(text: &str) -> Result<u32, String> {
    number(text, "range", 'r').ok_or_else(|| "a range is written as 2 or r2".to_owned())
}

fn number<N: FromStr>(text: &str, word: &str, letter: char) -> Option<N> {
    let text = text.trim().to_ascii_lowercase();
    let after_word = text.strip_prefix(word).map(|rest| rest.trim_start_matches([' ', '-']));
    after_word.or_else(|| text.strip_prefix(letter)).unwrap_or(&text).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_as_they_are_printed() {
        for text in ["2", "n2", "N2", " n2", "node 2", "node-2"] {
            assert_eq!(node(text), Ok(2));
        }
        for text in ["r2", "n", "-2", "n2.0", "65536"] {
            assert!(node(text).is_err(), "{text}");
        }
        assert_eq!((node_of_replica("n2.1"), range("r7")), (Ok(2), Ok(7)));
    }
}
