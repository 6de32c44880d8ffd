name: Tools
description: Installs the toolchains that Debian 12 lacks or has in versions that are too old.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: stable
        cache: false
    - uses: actions/setup-node@v5
      with:
        node-version: 22
    # `make fetch` installs actionlint, cargo-deny and helm with it.
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
