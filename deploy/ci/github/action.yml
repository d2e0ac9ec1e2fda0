name: ticketcd
description: Verifies a build of etcd, or runs one ticketcd scenario on it, and fails the step unless it passes.
inputs:
  scenario:
    description: The word verify for the whole suite, or the name of a built-in scenario, or the path of a scenario file.
    default: verify
  flags:
    description: More flags of `ticketcd verify` or `ticketcd run`, such as `--budget 5m --seed 7`.
    default: ""
  etcd:
    description: Version of etcd, `latest` for the newest known-good one, or the path of a binary that the job has built.
    default: latest
  baseline:
    description: An older build to compare etcd with, given in the same way. Both then run the scenario in pairs, as a regression gate.
    default: ""
  gate:
    description: By how much etcd may be slower than the baseline; 15% if it is empty. If it is set, a missing baseline is an error.
    default: ""
  out:
    description: Run directory.
    default: ticketcd-report
  artifact:
    description: Name of the artifact with the run directory. By default one that no other job or step has.
    default: ""
  release-url:
    description: The folder with ticketcd's archives and their SHA256SUMS. By default the release of the tag or commit that the action is used at.
    default: ""
outputs:
  artifact:
    description: Name of the artifact.
    value: ${{ steps.names.outputs.artifact }}
  report:
    description: Path of the report page.
    value: ${{ inputs.out }}/report.html
runs:
  using: composite
  # A policy that requires actions to be pinned to commits also applies to these steps.
  steps:
    # The sources are beside this file, in whatever repository the job is.
    - name: Name the release, the cache and the artifact
      id: names
      shell: bash
      env:
        TICKETCD_ETCD: ${{ inputs.etcd }}
        SCENARIO: ${{ inputs.scenario }}
        ARTIFACT: ${{ inputs.artifact }}
        RELEASE_URL: ${{ inputs.release-url }}
        ACTION_REPOSITORY: ${{ github.action_repository }}
        ACTION_REF: ${{ github.action_ref }}
      # GitHub rejects an artifact whose name has a slash, a colon and the like, or is used twice in a workflow.
      run: |
        unique="ticketcd-${SCENARIO##*/}-${TICKETCD_ETCD##*/}-$(od -An -N4 -tx4 /dev/urandom | tr -d ' ')"
        artifact=$(printf %s "${ARTIFACT:-$unique}" | tr '"\\/:<>|*?\r\n' -)
        tag=$ACTION_REF
        # Releases are filed under their tags, so look up the tag of a pinned commit. An annotated tag lists its commit as TAG^{}.
        if [[ -z $RELEASE_URL && $ACTION_REF =~ ^[0-9a-f]{40}$ ]]; then
          tags=$(GIT_TERMINAL_PROMPT=0 git -c http.lowSpeedLimit=1024 -c http.lowSpeedTime=20 \
            ls-remote --tags "$GITHUB_SERVER_URL/$ACTION_REPOSITORY" 'v*') || true
          tag=$(sed -n "s|^${ACTION_REF}[[:space:]]*refs/tags/\([^^]*\).*|\1|p" <<<"$tags" | sort -V | tail -n 1)
          [ -n "$tag" ] || echo "::notice::No version tag was found for the commit $ACTION_REF. Set release-url to avoid compiling ticketcd."
        fi
        release=${RELEASE_URL:-${tag:+$GITHUB_SERVER_URL/$ACTION_REPOSITORY/releases/download/$tag}}
        fingerprint=$(TICKETCD_RELEASE_URL=$release "$GITHUB_ACTION_PATH/../install.sh" --fingerprint)
        printf 'artifact=%s\nrelease=%s\nfingerprint=%s\n' "$artifact" "$release" "$fingerprint" >> "$GITHUB_OUTPUT"
    - name: Restore ticketcd
      id: restore
      uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: ~/.ticketcd
        key: ticketcd-${{ runner.os }}-${{ runner.arch }}-${{ steps.names.outputs.fingerprint }}
    - name: Install ticketcd
      shell: bash
      env:
        TICKETCD_RELEASE_URL: ${{ steps.names.outputs.release }}
      run: |
        "$GITHUB_ACTION_PATH/../install.sh" "$HOME/.ticketcd"
        echo "$HOME/.ticketcd/bin" >> "$GITHUB_PATH"
    # Before the run, so that a job that fails has filled the cache too.
    - name: Save ticketcd
      if: steps.restore.outputs.cache-hit != 'true'
      uses: actions/cache/save@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: ~/.ticketcd
        key: ${{ steps.restore.outputs.cache-primary-key }}
    - name: Cache etcd
      if: ${{ !contains(inputs.etcd, '/') || (inputs.baseline != '' && !contains(inputs.baseline, '/')) }}
      uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: ${{ env.TICKETCD_CACHE || '~/.cache/ticketcd' }}/etcd
        # GitHub never updates a cache, and what `latest` means changes with ticketcd.
        key: ticketcd-etcd-${{ runner.os }}-${{ runner.arch }}-${{ inputs.etcd }}-${{ inputs.baseline }}-${{ steps.names.outputs.fingerprint }}
    - name: Run the scenario
      shell: bash
      env:
        TICKETCD_OUT: ${{ inputs.out }}
        TICKETCD_BASELINE: ${{ inputs.baseline }}
        TICKETCD_GATE: ${{ inputs.gate }}
        TICKETCD_ETCD: ${{ inputs.etcd }}
        SCENARIO: ${{ inputs.scenario }}
        FLAGS: ${{ inputs.flags }}
      # The flags are words, on one line or several. The summary of the run is appended to the step summary.
      run: |
        read -r -a flags <<<"${FLAGS//$'\n'/ }"
        "$GITHUB_ACTION_PATH/../run.sh" "$SCENARIO" "${flags[@]}"
    - name: Keep the run
      # upload-artifact does not support GitHub Enterprise Server, where it would fail a run that has passed.
      if: always() && (github.server_url == 'https://github.com' || endsWith(github.server_url, '.ghe.com'))
      uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with:
        name: ${{ steps.names.outputs.artifact }}
        path: ${{ inputs.out }}
        include-hidden-files: true
        if-no-files-found: ignore
