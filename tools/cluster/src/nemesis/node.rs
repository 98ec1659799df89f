//! How a fault names a node.

use serde::{Deserialize, Serialize};
use toml::Value;

/// A node by its number, or by its role in a range at the time of the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub enum Node {
    /// The node with this number.
    Number(u16),
    /// The leader or the head.
    LeaderOf(u16),
    /// The last other member, which in a chain is the tail.
    FollowerOf(u16),
}

impl Node {
    fn parse(text: &str) -> Option<Self> {
        // The output of the program spells node 2 as `n2`, and range 2 as `r2`.
        let number = |word: &str, prefix| word.strip_prefix(prefix).unwrap_or(word).parse().ok();
        match text.to_lowercase().split_whitespace().collect::<Vec<_>>()[..] {
            [node] => number(node, 'n').map(Self::Number),
            [role, "of", range] | [role, "of", "range", range] => match role {
                "leader" | "head" => number(range, 'r').map(Self::LeaderOf),
                "follower" | "tail" => number(range, 'r').map(Self::FollowerOf),
                _ => None,
            },
            _ => None,
        }
    }
}

impl TryFrom<Value> for Node {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let number = value.as_integer().and_then(|it| it.try_into().ok()).map(Self::Number);
        number.or_else(|| Self::parse(value.as_str()?)).ok_or_else(|| {
            format!(
                "{value} is not a node: write its number, or the leader, follower, head or tail \
                 of a range, as in \"leader of r1\""
            )
        })
    }
}

impl From<Node> for Value {
    fn from(node: Node) -> Self {
        match node {
            Node::Number(number) => i64::from(number).into(),
            Node::LeaderOf(range) => format!("leader of r{range}").into(),
            Node::FollowerOf(range) => format!("follower of r{range}").into(),
        }
    }
}
