# A job template for GitLab CI. Include this file, from whatever project it is in, and extend the job:
#
#   include:
#     - project: GROUP/ticketcd
#       file: deploy/ci/gitlab.yml
#   verify-etcd:
#     extends: .ticketcd
#     variables:
#       TICKETCD_REPOSITORY: https://gitlab-ci-token:$CI_JOB_TOKEN@gitlab.example.com/GROUP/ticketcd.git
#       TICKETCD_ETCD: bin/etcd
#
# To fail if a build is slower than another, also set TICKETCD_BASELINE to the other build, TICKETCD_GATE to 15%, and SCENARIO to a copy of
# docs/examples/gate.toml.
.ticketcd:
  image: rust:1.100
  variables:
    # Where ticketcd is cloned from, and which branch or tag. This project, unless another one is named.
    TICKETCD_REPOSITORY: $CI_REPOSITORY_URL
    TICKETCD_REF: HEAD
    # The folder with ticketcd's archives and their SHA256SUMS. Without it, ticketcd is compiled.
    TICKETCD_RELEASE_URL: ""
    # `verify` for the whole suite, or the name or path of one scenario.
    SCENARIO: verify
    FLAGS: ""
    # A job receives the artifacts of earlier stages, so each job needs a directory of its own.
    TICKETCD_OUT: ticketcd-report-$CI_JOB_NAME_SLUG
    # A version, `latest`, or the path of a binary that the job or one before it has built.
    TICKETCD_ETCD: latest
    # The same for a build that TICKETCD_ETCD is compared with, and by how much it may be slower, such as 15%.
    TICKETCD_BASELINE: ""
    TICKETCD_GATE: ""
    # GitLab caches only what is inside the project.
    TICKETCD_CACHE: $CI_PROJECT_DIR/.ticketcd-cache
  cache:
    # One for each job, because jobs may run on different architectures. install.sh installs again when the sources differ.
    key: ticketcd-$CI_JOB_NAME_SLUG
    when: always
    paths:
      - .ticketcd
      # The rest of that directory is private.
      - .ticketcd-cache/etcd
  script:
    # Outside the project, so that none of its files is in the way.
    - ticketcd_source=$(mktemp -d)
    - git init --quiet "$ticketcd_source"
    - git -C "$ticketcd_source" fetch --quiet --depth 1 "$TICKETCD_REPOSITORY" "$TICKETCD_REF"
    - git -C "$ticketcd_source" checkout --quiet FETCH_HEAD
    # The image's own Rust: rust-toolchain.toml would make rustup download another one.
    - RUSTUP_TOOLCHAIN=${RUST_VERSION:-stable} "$ticketcd_source"/deploy/ci/install.sh .ticketcd
    - rm -rf "$ticketcd_source"
    - export PATH="$PWD/.ticketcd/bin:$PATH"
    # The flags are words, so they are not quoted.
    - ticketcd-step "$SCENARIO" $FLAGS
  artifacts:
    when: always
    paths:
      - $TICKETCD_OUT
    reports:
      junit: $TICKETCD_OUT/junit.xml
