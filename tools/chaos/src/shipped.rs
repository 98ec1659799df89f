//! The experiments that ship inside the program.

macro_rules! embed {
    ($($name:literal,)*) => {
        &[$(($name, include_str!(concat!("../experiments/", $name, ".toml")))),*]
    };
}

/// The name and the text of each shipped experiment.
pub const SHIPPED: &[(&str, &str)] = embed![
    "kill-leader",
    "kill-head-and-tail",
    "kill-timekeeper",
    "kill-majority",
    "kill-all",
    "lost-node",
    "rolling-restart",
    "suspend-leader",
    "isolate-leader",
    "split-brain",
    "bridge",
    "one-way-partition",
    "slow-network",
    "distant-nodes",
    "packet-loss",
    "slow-disk",
    "hung-disk",
    "full-disk",
    "clock-step",
    "range-changes",
    "kill-during-move",
    "kill-during-split",
    "kill-during-switch",
];

/// Returns the text of the shipped experiment with a name, in any letter case.
pub fn shipped(name: &str) -> Option<&'static str> {
    SHIPPED.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, text)| *text)
}
