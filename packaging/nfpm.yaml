# The deb and rpm packages. `cargo xtask dist` runs nfpm with this file, in the folder that also becomes the archive.
name: dunlin
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: net
maintainer: The dunlin contributors
description: |
  Realtime server for games, chat and live feeds
  Runs nodes that clients connect to over WebSocket and TCP, and has tools for clusters.
license: MIT OR Apache-2.0
contents:
  - src: dunlin
    dst: /usr/bin/dunlin
  # An upgrade keeps a changed configuration.
  - src: package.toml
    dst: /etc/dunlin/dunlin.toml
    type: config|noreplace
  - src: dunlin.service
    dst: /usr/lib/systemd/system/dunlin.service
  - src: completions/dunlin.bash
    dst: /usr/share/bash-completion/completions/dunlin
  - src: completions/dunlin.fish
    dst: /usr/share/fish/vendor_completions.d/dunlin.fish
  - src: completions/_dunlin
    dst: /usr/share/zsh/vendor-completions/_dunlin
    packager: deb
  - src: completions/_dunlin
    dst: /usr/share/zsh/site-functions/_dunlin
    packager: rpm
  - src: man/*.1
    dst: /usr/share/man/man1/
  - src: dunlin.toml
    dst: /usr/share/doc/dunlin/dunlin.toml
  - src: LICENSE-*
    dst: /usr/share/doc/dunlin/
  - src: dunlin.cdx.json
    dst: /usr/share/doc/dunlin/dunlin.cdx.json
scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh
rpm:
  # Otherwise the name of the machine, which would make its packages different from those of others.
  buildhost: localhost
