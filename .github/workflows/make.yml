# Runs one make target on a new Debian 12.
name: make

on:
  workflow_call:
    inputs:
      target:
        description: The target, and its variables.
        type: string
        required: true
      minutes:
        description: The time limit.
        type: number
        required: true

permissions:
  contents: read

jobs:
  make:
    name: make ${{ inputs.target }}
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: debian:12
      # The tests make namespaces, mounts and loop devices, and leave orphans for PID 1 to reap.
      options: --privileged --init --volume /dev:/dev
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends git make ca-certificates curl bzip2
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The upgrade tests build the earlier releases from the history.
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: make
        shell: bash
        env:
          TARGET: ${{ inputs.target }}
        run: |
          git config --system --add safe.directory "$PWD"
          read -ra words <<<"$TARGET"
          make deps-install
          tests/fetch/conda-gcc.sh /opt/gcc-16
          export PATH=/opt/gcc-16/bin:$PATH
          make "${words[@]}"
