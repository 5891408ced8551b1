# This workflow passes actionlint, but hasn't run on GitHub yet. See docs/internals/testing.md#github-actions.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  # Runs directly on the VM, because the tests create cgroups, loop devices and overlay mounts.
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 110 # longer than the timeouts in .ci/run, which report what hung
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests and the linters need earlier commits
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # the gate uses root's caches
      - uses: actions/setup-node@v6
        with:
          node-version-file: web/package.json

      - name: Prepare the runner
        run: |
          # berthd won't allocate volumes on a nearly full disk.
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet

          # Docker drops forwarded packets, which can include those between simulated nodes.
          sudo systemctl stop docker.socket docker.service containerd.service
          sudo iptables -P FORWARD ACCEPT

          # Unit tests run as user 1000 in a user namespace, which Ubuntu's AppArmor policy restricts.
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          getent passwd 1000 || sudo useradd --uid 1000 tester

          # They only drop root if root owns the source. Other users also need to be able to reach it.
          sudo cp -r "$GITHUB_WORKSPACE" /srv/berth

          # make installs the other dependencies, but only knows the Debian 12 packages for these two.
          sudo apt-get update
          if apt-cache show promtool; then sudo apt-get install --yes promtool; fi # otherwise it's part of prometheus
          command -v chromium || command -v google-chrome # preinstalled

      - name: Run the gate
        run: sudo --set-home env "PATH=$PATH" /srv/berth/.ci/run # sudo's own PATH doesn't include Go and Node.js

      # Even a passing run can have logs worth reading, because the gate retries flaky tests.
      - name: Collect logs
        if: always()
        run: |
          mkdir "$RUNNER_TEMP/logs"
          sudo find /srv/berth/build -maxdepth 1 \( -name 'test-*' -o -name '*.log' \) \
            -exec cp -r --no-preserve=mode -t "$RUNNER_TEMP/logs" {} +
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: logs-${{ github.run_attempt }}
          path: ${{ runner.temp }}/logs
          retention-days: 14
