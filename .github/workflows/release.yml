name: Release
on:
  push:
    tags: ["v*"]
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
permissions:
  contents: read
concurrency: release
jobs:
  release:
    # An idle Debian 12 whose runner is root (CONTRIBUTING.md).
    runs-on: [self-hosted, linux, x64]
    timeout-minutes: 720
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build an earlier commit.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/run
      - run: cargo xtask release
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist
