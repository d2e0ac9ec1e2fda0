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
    container: rust:1.100-bullseye
    steps:
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
      # The archives take their dates from the commit, and git distrusts a checkout that belongs to the user outside the container.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # The image's own Rust: rust-toolchain.toml would make rustup download another one.
      - run: RUSTUP_TOOLCHAIN=$RUST_VERSION make dist
      - name: Check that the tag is the version
        run: test "v$(target/dist/ticketcd --version | cut -d' ' -f2)" = "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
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
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          merge-multiple: true
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum -- *.tar.gz >SHA256SUMS
          # The release exists already if it was made on GitHub's site, or if this job is repeated.
          if gh release view "$GITHUB_REF_NAME" >/dev/null; then
            gh release upload "$GITHUB_REF_NAME" --clobber ./*.tar.gz SHA256SUMS
          else
            gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md in the archive." ./*.tar.gz SHA256SUMS
          fi
