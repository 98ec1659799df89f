#!/usr/bin/env python3
"""Runs PostgreSQL's isolation specs at READ COMMITTED, and compares the outcomes with PostgreSQL's.

    isolation.py SPECS_FOLDER PORT_OF_PALISADE PORT_OF_POSTGRESQL [NAME...]

Each level that a spec names is replaced by READ COMMITTED. The texts of errors and notices are
ignored. `isolation.txt` lists the specs that are expected to differ, and why. Those that use a
statement which Palisade lacks are only counted.
"""
import difflib
import re
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

TESTER = "/usr/lib/postgresql/15/lib/pgxs/src/test/isolation/isolationtester"
UNSUPPORTED = re.compile(r"ERROR: +(.*not supported.*|syntax error.*)")

# A step that waits in Palisade alone may wait until this limit.
SPEC_LIMIT_S = 90


def run(port, name, spec):
    """Returns the output of a spec in a new database."""
    login = f"host=127.0.0.1 port={port} user=postgres"
    database = "spec_" + name.replace("-", "_").lower()
    setup = f"""
        DROP DATABASE IF EXISTS {database}; CREATE DATABASE {database};
        ALTER DATABASE {database} SET default_transaction_isolation = 'read committed';"""
    subprocess.run(["psql", "-q", login], input=setup, text=True, check=True, capture_output=True)
    command = ["timeout", str(SPEC_LIMIT_S), TESTER, f"{login} dbname={database}"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(command, input=spec, text=True, **pipes).stdout


def outcome(output):
    output = re.sub(r"(?m)^(DETAIL|HINT|CONTEXT|LINE \d+):.*\n|^ *\^\n", "", output)
    return re.sub(r"(?m)(ERROR|NOTICE|WARNING): .*$", r"\1", output).splitlines(keepends=True)


def compare(path, palisade_port, postgres_port):
    """Returns the error that names a statement which Palisade lacks, and else the lines that differ."""
    spec = re.sub(r"(?i)serializable|repeatable\s+read", "READ COMMITTED", path.read_text())
    found = run(palisade_port, path.stem, spec)
    if lacking := UNSUPPORTED.search(found):
        return lacking[1], []
    expected = run(postgres_port, path.stem, spec)
    return None, list(difflib.unified_diff(outcome(expected), outcome(found), "PostgreSQL", "Palisade"))


def main(folder, palisade_port, postgres_port, *names):
    listed = Path(__file__).with_suffix(".txt").read_text().splitlines()
    may_differ = {name for line in listed if line.startswith("    ") for name in line.split()}
    paths = sorted(Path(folder).glob("*.spec"))
    paths = [path for path in paths if path.stem in names or not names]
    counts = Counter()
    with ThreadPoolExecutor(8) as pool:
        results = pool.map(lambda path: compare(path, palisade_port, postgres_port), paths)
        for path, (lacking, lines) in zip(paths, results):
            if lacking:
                verdict = "unsupported"
            elif not lines:
                verdict = "equal"
            else:
                verdict = "listed" if path.stem in may_differ else "DIFFERENT"
            print(path.stem, verdict, lacking or "", flush=True)
            if verdict == "DIFFERENT":
                sys.stdout.writelines(lines)
            counts[verdict] += 1
    print(dict(counts))
    sys.exit(1 if counts["DIFFERENT"] or not counts["equal"] else 0)


main(*sys.argv[1:])
