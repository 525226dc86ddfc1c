name: Wheels
on:
  push: {tags: ["v*"]}
  workflow_dispatch:
permissions: {contents: read}

jobs:
  wheels:
    strategy:
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-python@v5
        with: {python-version: "3.11"}
      - run: pip install cibuildwheel==3.2.1
      - run: cibuildwheel --output-dir dist
        env:
          CIBW_BUILD: cp311-* cp312-* cp313-* cp314-*
          # A failed compilation does not fail the build, so that the package installs without a compiler.
          CIBW_TEST_COMMAND: python -c "import tidegate.sidecar.net.relay as relay; assert relay.__file__.endswith('.so')"
      - uses: actions/upload-artifact@v4
        with: {name: "wheels-${{ matrix.os }}", path: dist/*.whl}
