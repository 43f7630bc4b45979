name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # Together these take longer than a forge lets one job run.
  targets:
    runs-on: ubuntu-latest
    outputs:
      list: ${{ steps.read.outputs.list }}
    steps:
      - uses: actions/checkout@v4
      - id: read
        run: echo "list=$(grep -v '^#' tests/run/nightly.txt | jq -Rnc '["test-full", inputs]')" >>"$GITHUB_OUTPUT"
  run:
    needs: targets
    strategy:
      fail-fast: false
      matrix:
        target: ${{ fromJSON(needs.targets.outputs.list) }}
    uses: ./.github/workflows/make.yml
    with:
      target: ${{ matrix.target }}
      minutes: 350
