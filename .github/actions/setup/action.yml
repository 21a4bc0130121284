name: Set up
description: Prepares a job in the golang container for the scripts in .ci, which install the rest themselves.
runs:
  using: composite
  steps:
    # The checkout belongs to another user than the container's root.
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    # prometheus has promtool, and systemd has systemd-analyze. make compat gets pip from a venv.
    - run: apt-get update -q && apt-get install -y -q --no-install-recommends bzip2 curl openssl prometheus python3-venv redis-server redis-tools strace systemd
      shell: bash
    - uses: actions/setup-node@v6
      with: {node-version: 20}
    # For Helm, Traefik and the oldest and newest Python, which Debian lacks.
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none}
    # Without Helm, make test-integration and make test-slow would skip the tests of the chart.
    - run: micromamba create -y -q -p /opt/helm -c conda-forge kubernetes-helm && ln -s /opt/helm/bin/helm /usr/local/bin/helm
      shell: bash
