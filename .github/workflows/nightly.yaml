name: Nightly
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-python@v5
        with: {python-version: "3.11"}
      - uses: actions/setup-go@v5
        with: {go-version-file: tests/integration/go/go.mod, cache-dependency-path: tests/integration/go/go.sum}
      - uses: actions/setup-node@v4
        with: {node-version: 22}
      - run: |
          source .ci/programs
          make nightly PART=${{ matrix.part }}/12

  coverage:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-python@v5
        with: {python-version: "3.11"}
      - uses: actions/setup-go@v5
        with: {go-version-file: tests/integration/go/go.mod, cache-dependency-path: tests/integration/go/go.sum}
      - uses: actions/setup-node@v4
        with: {node-version: 22}
      - run: |
          source .ci/programs
          make coverage

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: docker build -f deploy/Dockerfile -t tidegate .
      - run: docker run --rm tidegate demo --seconds 5
