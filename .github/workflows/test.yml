name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # .ci/run installs Debian's packages.
    container: {image: "golang:1.26-bookworm", options: --init --shm-size 1g}
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0, persist-credentials: false} # make compat builds the releases from the history
      - uses: ./.github/actions/setup
      - run: .ci/run
