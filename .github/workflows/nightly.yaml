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

  lowest:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-python@v5
        with: {python-version: "3.11"}
      # The comparison's own clients need a newer confluent-kafka.
      - run: make test-lowest LOWEST="-n 4 --stages=quick --ignore tests/unit/comparison"

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: docker build -f deploy/Dockerfile -t tidegate .
      - run: docker run --rm tidegate demo --seconds 5
      - run: docker run --rm -v data:/var/lib/tidegate --entrypoint touch tidegate /var/lib/tidegate/file
      - run: docker build -f deploy/Dockerfile -t tidegate:extras --build-arg MSK=true --build-arg KERBEROS=true .
      - run: docker run --rm --entrypoint python tidegate:extras -c "import aws_msk_iam_sasl_signer.MSKAuthTokenProvider, gssapi"
