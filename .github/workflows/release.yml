# Builds and tests the files of a tag, and attaches them to a draft release. It publishes to no registry.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  check:
    uses: ./.github/workflows/check.yml
  build:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    container:
      image: gcc:16
      options: --init --privileged --shm-size=1g --volume /tmp # clean roots are overlays, which cannot be stored on one
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates debootstrap git
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: grep -F "project(holdfast VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt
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
      - run: scripts/deps --tests
      - run: scripts/release
      - name: Test these files in clean roots
        run: .venv/bin/python -m pytest -rsfE tests/package/test_release.py tests/package/test_release_tls.py
        env:
          HOLDFAST_RELEASE: build/dist
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.architecture }}
          path: build/dist
  draft:
    needs: [check, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
      - name: Merge the files, with the SDK packages of one build
        run: |
          for folder in release-arm64 release-amd64; do
            (cd "$folder" && sha256sum --check SHA256SUMS)
            mv "$folder"/holdfast* .
            rm -r "$folder"
          done
          sha256sum holdfast* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "holdfast ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md." ./*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
