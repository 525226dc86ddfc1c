name: CI
on: [push, pull_request]
permissions: {contents: read}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-python@v5
        with: {python-version: "3.11"}
      - uses: actions/setup-go@v5
        with: {go-version-file: tests/integration/go/go.mod, cache-dependency-path: tests/integration/go/go.sum}
      - uses: actions/setup-node@v4
        with: {node-version: 22}
      - run: .ci/run
      - run: make dist

  macos:
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-python@v5
        with: {python-version: "3.13"}
      - run: make run
      - run: make test
