# Publishes the archives of `make dist` when a version is tagged.
name: release
on:
  push:
    tags: ["v*"]
jobs:
  archive:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # A binary needs the glibc that it was linked with, or a newer one. Debian 11 has 2.31.
    container: rust:1.95-bullseye
    steps:
      - uses: actions/checkout@v5
      # The image's own Rust: rust-toolchain.toml would make rustup download another one.
      - run: RUSTUP_TOOLCHAIN=$RUST_VERSION make dist
      - name: Check that the tag is the version
        run: test "v$(target/dist/ticketcd --version | cut -d' ' -f2)" = "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: dist/*.tar.gz
          if-no-files-found: error
  publish:
    needs: archive
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum -- *.tar.gz >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md in the archive." ./*.tar.gz SHA256SUMS
