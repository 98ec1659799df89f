//! `palisade storage compact`.

use palisade::{Compaction, NodeCompaction};
use serde_json::{Value, json};

use crate::{
    Failure,
    database::{Access, Database},
    failed,
    output::{Output, print_line},
};

pub(crate) async fn run(database: &Database, output: Output) -> Result<(), Failure> {
    let compacting =
        database.with(Access::Delete, async |client| client.compact().await.map_err(failed));
    let compaction = compacting.await?;
    if !output.json {
        compaction.nodes.iter().try_for_each(print_node)?;
    }
    output.json_result(&to_json(&compaction))?;
    if compaction.is_complete() { Ok(()) } else { Err(failed(omissions(&compaction))) }
}

fn print_node(node: &NodeCompaction) -> Result<(), Failure> {
    let [before, after, retained] =
        [node.before_bytes, node.after_bytes, node.retained_bytes].map(|it| it.div_ceil(1 << 20));
    let retained = match retained {
        0 => String::new(),
        _ => format!(", of which {retained} MiB stay for the retention or for open snapshots"),
    };
    print_line(format_args!("{}: {before} MiB before, {after} MiB after{retained}", node.node))
}

fn to_json(compaction: &Compaction) -> Value {
    let nodes = compaction.nodes.iter().map(|node| {
        json!({
            "node": node.node,
            "before_bytes": node.before_bytes,
            "after_bytes": node.after_bytes,
            "retained_bytes": node.retained_bytes,
            "is_complete": node.is_complete,
        })
    });
    json!({
        "before_bytes": compaction.before_bytes(),
        "after_bytes": compaction.after_bytes(),
        "nodes": nodes.collect::<Value>(),
        "unreachable_nodes": compaction.unreachable_nodes,
        "outdated_nodes": compaction.outdated_nodes,
    })
}

/// Describes what an incomplete compaction has left out.
fn omissions(compaction: &Compaction) -> String {
    let Compaction { nodes, unreachable_nodes, outdated_nodes, .. } = compaction;
    let unreachable = unreachable_nodes.iter().map(|node| format!("{node} does not answer"));
    let outdated = outdated_nodes.iter().map(|node| format!("{node} must be upgraded first"));
    let partial = nodes.iter().filter(|node| !node.is_complete).map(|partial| {
        format!("{} has a replica that is damaged, lags behind, or lacks disk space", partial.node)
    });
    let causes: Vec<_> = unreachable.chain(outdated).chain(partial).collect();
    format!("the compaction is incomplete: {}", causes.join("; "))
}
