use palisade_cluster::nemesis::Node;

use super::*;

const KILL: &str = "kind = 'kill'\nnodes = [0]";

const VALID: &str = "name = '../Kill 1/3'
hypothesis = 'Writes continue.'
rollback.at = '6s'
[[faults]]
at = '2s'
kind = 'kill'
nodes = [0]";

#[test]
fn name_cannot_leave_the_output_directory() {
    assert_eq!(Experiment::parse(VALID).unwrap().file_name(), "kill-1-3");
}

#[test]
fn invalid_experiment_is_refused_with_its_cause() {
    for (old, new, cause) in [
        ("hypothesis = 'Writes continue.'", "", "it has no hypothesis"),
        ("Writes continue.", " ... ", "it has no hypothesis"),
        ("'Writes continue.'", r#""a\u001b[2J""#, "control character"),
        ("Kill 1/3", "", "it has no name"),
        ("rollback.at = '6s'", "", "fault 1: it has no rollback"),
        ("rollback.at", "rolback.at", "line 3: unknown field `rolback`"),
        ("rollback", "steady_state.percent = nan\nrollback", "percent is NaN"),
        ("rollback", "duration = '1d'\nrollback", "4 GB"),
        ("'6s'", "'2s'", "begins at 2s, but its rollback is at 2s"),
        ("'6s'", "'10s'", "rollback is 10s, but must be from 1s to 9s"),
        ("'2s'", "2", "line 5: 2 needs a unit"),
        ("'2s'", "'18446744073709551615s 1000ms'", "is not a duration"),
        ("'kill'", "'burn'", "unknown variant `burn`"),
        ("[0]", "[0]\nuntill = '3s'", "unknown field `untill`"),
        ("[0]", "[3]", "a node is 3, but must be from 0 to 2"),
        ("[0]", "[]", "nodes is empty"),
        ("[0]", "['tail of r7']", "a range is 7"),
        ("[0]", "['primary']", "is not a node"),
        (KILL, "kind = 'partition'\ngroups = [[0, 1, 2]]", "selects no link"),
        (KILL, "kind = 'split'\nrange = 0", "range is 0"),
        (KILL, "kind = 'move'\nrange = 1", "needs a free node"),
        (KILL, "kind = 'loss'\npercent = 100", "percent is 100"),
    ] {
        let error = Experiment::parse(&VALID.replace(old, new)).unwrap_err().to_string();
        assert!(error.contains(cause), "{new}: {error}");
    }
}

#[test]
fn partitions_have_any_shape() {
    for (fault, expected) in [
        ("kind = 'partition'\ngroups = [['n0']]", &[(0, 1), (0, 2), (1, 0), (2, 0)][..]),
        ("kind = 'partition'\ngroups = [[0, 1], [1, 2]]", &[(0, 2), (2, 0)]),
        ("kind = 'cut'\nfrom = [1]\nto = [2]", &[(1, 2), (2, 1)]),
        ("kind = 'cut'\nto = [2]\none_way = true", &[(0, 2), (1, 2)]),
    ] {
        let experiment = Experiment::parse(&VALID.replace(KILL, fault)).unwrap();
        let links = experiment.definition.faults[0].fault.links().unwrap();
        assert_eq!(links.pairs(3, |name, number| name == Node::Number(number)), expected);
    }
}
