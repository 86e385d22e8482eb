# This workflow has not run yet: actionlint accepts it, and that is all that is known.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # .ci/run installs Debian's packages, and the tests create namespaces, mounts and control groups.
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - name: Install what the next steps need
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends bzip2 ca-certificates curl git procps python3
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades take earlier releases from the history
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install the project's Python, which the household's laptop uses too
        run: |
          version="$(cat .python-version)"
          micromamba create -qy --override-channels -c conda-forge -p "/opt/swarm-pythons/$version" "python=$version" pip
          echo "/opt/swarm-pythons/$version/bin" >> "$GITHUB_PATH"
      - run: .ci/run
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: gate-log
          path: .build/ci.log
          include-hidden-files: true

  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make test

  pure-wheel:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: pipx run build
        env:
          SWARM_MYPYC: "0"
      - uses: actions/upload-artifact@v6
        with:
          name: wheels-pure
          path: dist

  # Each architecture compiles once for each Python in [tool.cibuildwheel], so pull requests leave this out.
  compiled-wheels:
    if: github.event_name != 'pull_request'
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: ubuntu-24.04, arch: x86_64 }
          - { os: ubuntu-24.04-arm, arch: aarch64 }
          - { os: ubuntu-24.04-arm, arch: armv7l }
          - { os: macos-15, arch: arm64 }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: pipx run cibuildwheel --archs ${{ matrix.arch }} --output-dir dist
      - uses: actions/upload-artifact@v6
        with:
          name: wheels-${{ matrix.os }}-${{ matrix.arch }}
          path: dist
