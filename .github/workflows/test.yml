name: test

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/make.yml
    with:
      target: test
      minutes: 40
