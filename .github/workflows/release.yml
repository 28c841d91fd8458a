name: Release

on:
  workflow_dispatch:
    inputs:
      accept-skips:
        description: Finish although tests were skipped
        type: boolean
        default: false

permissions:
  contents: read

concurrency: release

jobs:
  release:
    # The soaks need a machine without other work, for hours. It keeps the progress, so a second run continues.
    runs-on: [self-hosted, linux, x64]
    timeout-minutes: 1440
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades build the previous release
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: sudo env "PATH=$PATH" scripts/release ${{ inputs.accept-skips && '--accept-skips' || '' }}
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: dist/release
          if-no-files-found: error
