name: ci
on: [push, pull_request]
jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The API is compared with that of the last release.
          fetch-depth: 0
      - run: sudo apt-get update && sudo apt-get install -y valgrind
      - uses: Swatinem/rust-cache@v2
      # Executors lock memory for their rings.
      - run: ulimit -l unlimited 2>/dev/null || true; .ci/run
