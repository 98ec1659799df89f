//! Advice for loads that no split can spread.

use palisade_client::Client;
use palisade_sql::{KeyOwner, owner_of_key};
use palisade_wire::{AscendingKeys, NodeStatus};

use crate::{Failure, output::print_line};

/// The buckets that are advised at least. More of them make each scan of a span slower.
const LEAST_BUCKETS: usize = 16;

/// The most that a table or an index can have.
const MOST_BUCKETS: usize = 256;

/// Prints what to do about each range whose ascending keys keep its shard loaded.
pub(super) async fn print_advice(client: &Client, nodes: &[NodeStatus]) -> Result<(), Failure> {
    let shards = Vec::from_iter(nodes.iter().flat_map(|node| &node.shards));
    if shards.len() == 1 {
        return Ok(());
    }
    for keys in shards.iter().filter_map(|shard| shard.ascending_keys.as_ref()) {
        // The status of a cluster must not depend on its descriptors.
        let owner = owner_of_key(client, &keys.key).await.ok().flatten();
        print_line(format_args!("{}", advice(keys, owner, shards.len())))?;
    }
    Ok(())
}

fn advice(keys: &AscendingKeys, owner: Option<KeyOwner>, shards: usize) -> String {
    let range = keys.range;
    let Some(KeyOwner { database, is_index, name, buckets }) = owner else {
        return format!(
            "{range}: its writes have ascending keys such as \"{}\", so they all go to one shard. \
             Put a bucket before the part that ascends",
            keys.key.escape_ascii()
        );
    };
    let (database, name) = (printable(&database), printable(&name));
    let (kind, statement) =
        if is_index { ("index", "ALTER INDEX") } else { ("table", "ALTER TABLE") };
    let finding =
        format!("{range}: the new keys of the {kind} {name} in the database {database} ascend");
    let advised = (2 * shards).next_power_of_two().clamp(LEAST_BUCKETS, MOST_BUCKETS);
    let remedy = format!("{statement} {name} SET (hash_buckets = {advised})");
    match buckets {
        None => format!("{finding}, so they all go to one shard. Shard it by hash: {remedy}"),
        Some(count) if count < advised => {
            format!("{finding}, and one of its {count} buckets loads a shard. Add some: {remedy}")
        }
        Some(count) => format!("{finding}, and one of its {count} buckets loads a shard"),
    }
}

/// Escapes the characters of a name that a terminal would carry out.
fn printable(name: &str) -> String {
    let show = |character: char| match character.is_control() {
        true => character.escape_default().to_string(),
        false => character.to_string(),
    };
    name.chars().map(show).collect()
}

#[cfg(test)]
mod tests {
    use palisade_wire::RangeId;

    use super::*;

    #[test]
    fn advice_names_the_statement_that_spreads_the_keys() {
        let keys = AscendingKeys { range: RangeId(7), key: b"log/\x01".into() };
        let of = |is_index, name: &str, buckets, shards| {
            let (database, name) = ("shop".to_owned(), name.to_owned());
            advice(&keys, Some(KeyOwner { database, is_index, name, buckets }), shards)
        };
        assert_eq!(
            of(false, "public.orders", None, 3),
            "r7: the new keys of the table public.orders in the database shop ascend, so they all \
             go to one shard. Shard it by hash: ALTER TABLE public.orders SET (hash_buckets = 16)"
        );
        let of_index = of(true, "s.\"a\x1b\"", Some(4), 9);
        assert!(of_index.ends_with(r#"ALTER INDEX s."a\u{1b}" SET (hash_buckets = 32)"#));
        assert!(of(false, "s.t", Some(256), 1000).ends_with("256 buckets loads a shard"));
        assert!(advice(&keys, None, 3).contains(r#"such as "log/\x01""#));
    }
}
