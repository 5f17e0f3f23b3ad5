# Runs .ci/run on the distribution that the tests are written for.
name: check
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      CMAKE_C_COMPILER_LAUNCHER: ccache
      CCACHE_DIR: /var/cache/ccache
      CCACHE_MAXSIZE: 500M
    container:
      image: gcc:16
      options: --init --privileged --shm-size=1g # tests create namespaces, and the sanitizers trace processes
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates ccache git zstd
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the lint and upgrade stages read the history
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      # Debian 12's Go and Node.js are too old for the SDKs.
      - uses: actions/setup-go@v5
        with:
          go-version-file: sdk/go/go.mod
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the other toolchains
        run: |
          micromamba create -qy -p /opt/tools --override-channels -c conda-forge cmake=4.4 "python=$(cat .python-version)"
          curl -fsS https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xz -C /opt
          printf '%s\n' /opt/tools/bin /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
      # scripts/deps replaces whatever no longer matches its lock file, so any earlier cache will do.
      - uses: actions/cache@v4
        with:
          path: |
            .deps
            .venv
            /var/cache/ccache
            ~/.cache/go-build
            ~/.m2/repository
            ~/go/pkg/mod
          key: check-${{ github.sha }}
          restore-keys: check-
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: build/logs
