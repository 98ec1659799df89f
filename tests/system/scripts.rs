//! Conditions, transactions and past reads, as scripts use them.

use crate::support::shell::Shell;

pub(crate) fn with_directory() -> Shell {
    let mut shell = Shell::new();
    shell.export("PALISADE_CONNECT", "file:db");
    shell
}

#[test]
fn exit_status_tells_a_condition_from_a_failure() {
    let shell = with_directory();
    shell.run("palisade put k v --retention-s 3600 --json | cut -d'\"' -f4 >version");
    for (line, status, part) in [
        ("palisade put k w --if-version $(cat version)", 0, "OK"),
        ("palisade delete k --if-version $(cat version)", 3, "expected version"),
        ("palisade put k x --if-absent --ttl 1h", 3, "exists"),
        ("palisade delete --prefix k --if-value w", 2, "single key"),
        ("palisade scan --at $(cat version)", 0, "k\tv"),
        ("palisade export --at $(cat version)", 0, r#""value":"v""#),
        ("palisade get k --at tomorrow", 2, "future"),
        ("palisade get k --counter", 1, "no counter"),
        ("palisade increment k", 1, "integer"),
        ("palisade increment k --min 0", 1, "integer"),
        ("palisade increment n -1 --min 0", 3, "below"),
        (r"printf 'put a 1\r\nif-absent k' | palisade txn", 3, "exists"),
        (r"printf 'put a 1\rput b 1 2' | palisade txn", 2, "line 2"),
        (r"printf 'put a 1\nincrement n -1 0' | palisade txn", 3, "minimum"),
        ("palisade --json --timeout=9s feed --connect file:db list", 0, "[]"),
        ("palisade --connect file:none get k --default x", 2, "no database"),
        ("palisade restore x --replace", 2, "palisade backup restore"),
        ("palisade --help", 0, "Data:\n  put"),
        (r"printf 'key,value\na,1\nZo\353,2' >old.csv; palisade import old.csv", 1, "no rows"),
        ("palisade import <old.csv", 1, "no rows"),
        ("palisade delete --all", 0, "deleted keys: 1\n"),
        // A pipe is imported as it arrives.
        (r"printf 'key,value\na,1\nb,2\nc\nd,4' | palisade import", 1, "up to line 3"),
        ("palisade scan | xargs", 0, "a 1 b 2\n"),
    ] {
        shell.expect(line, status, part);
    }
}
