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
  out:
    description: Run directory.
    default: ticketcd-report
outputs:
  report:
    description: Path of the report page.
    value: ${{ inputs.out }}/report.html
runs:
  using: composite
  steps:
    # The sources are beside this file, in whatever repository the job is.
    - name: Fingerprint of ticketcd
      id: source
      shell: bash
      run: echo "hash=$("$GITHUB_ACTION_PATH/../install.sh" --fingerprint)" >> "$GITHUB_OUTPUT"
    - name: Restore ticketcd
      uses: actions/cache@v4
      with:
        path: ~/.ticketcd
        key: ticketcd-${{ runner.os }}-${{ runner.arch }}-${{ steps.source.outputs.hash }}
    - name: Build ticketcd
      shell: bash
      run: |
        "$GITHUB_ACTION_PATH/../install.sh" "$HOME/.ticketcd"
        echo "$HOME/.ticketcd/bin" >> "$GITHUB_PATH"
    - name: Run the scenario
      shell: bash
      env:
        TICKETCD_OUT: ${{ inputs.out }}
        TICKETCD_ETCD: ${{ inputs.etcd }}
        SCENARIO: ${{ inputs.scenario }}
        FLAGS: ${{ inputs.flags }}
      # The flags are words, so they are not quoted. The summary of the run is appended to the step summary.
      run: '"$GITHUB_ACTION_PATH/../run.sh" "$SCENARIO" $FLAGS'
    - name: Keep the run
      if: always()
      uses: actions/upload-artifact@v4
      with:
        name: ${{ inputs.out }}
        path: ${{ inputs.out }}
        if-no-files-found: ignore
