name: Set up
description: Prepares a job in the golang container for the scripts in .ci, which install the rest themselves.
runs:
  using: composite
  steps:
    # The checkout belongs to another user than the container's root.
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - run: apt-get update -q && apt-get install -y -q --no-install-recommends bzip2 redis-server strace systemd
      shell: bash
    - uses: actions/setup-node@v4
      with: {node-version: 20}
    # For Helm and Traefik, which Debian lacks.
    - uses: mamba-org/setup-micromamba@v2
      with: {init-shell: none}
