# The Debian package, which `make deb` writes to build/. BERTH_VERSION is the version.
name: berth
arch: amd64
platform: linux
version: ${BERTH_VERSION}
version_schema: none
section: admin
priority: optional
maintainer: The berth authors <berth@localhost>
description: |
  GPU workspaces on bare hosts
  berth hands out GPU workspaces (a notebook, a dev box, a training job) on bare
  hosts, without Kubernetes and without a database: one daemon per host, berthd,
  and one client, berth.
depends:
  - libseccomp2
  - nftables
  - iptables
  - e2fsprogs
  - init-system-helpers
recommends:
  - ca-certificates
contents:
  - {src: bin/berthd, dst: /usr/bin/berthd}
  - {src: bin/berth, dst: /usr/bin/berth}
  - {src: bin/berth-helper, dst: /usr/bin/berth-helper}
  - {src: bin/runtime/containerd, dst: /usr/lib/berth/containerd}
  - {src: bin/runtime/containerd-shim-runc-v2, dst: /usr/lib/berth/containerd-shim-runc-v2}
  - {src: bin/runtime/ctr, dst: /usr/lib/berth/ctr}
  - {src: bin/runtime/runc, dst: /usr/lib/berth/runc}
  - {src: packaging/systemd/berthd.service, dst: /lib/systemd/system/berthd.service}
  - {src: packaging/systemd/berthd.socket, dst: /lib/systemd/system/berthd.socket}
  - {src: packaging/systemd/berth-containerd.service, dst: /lib/systemd/system/berth-containerd.service}
  - {src: packaging/systemd/berth-guard.service, dst: /lib/systemd/system/berth-guard.service}
  - {src: packaging/systemd/berth.tmpfiles, dst: /usr/lib/tmpfiles.d/berth.conf}
  - {src: docs/examples/berthd.toml, dst: /etc/berth/berthd.toml, type: config|noreplace}
  - {src: packaging/templates, dst: /usr/share/berth/templates, type: tree}
  - {src: packaging/grafana/berth.json, dst: /usr/share/berth/grafana/berth.json}
  - {src: packaging/prometheus/alerts.yml, dst: /usr/share/berth/prometheus/alerts.yml}
  - {src: docs/examples/nginx.conf, dst: /usr/share/doc/berth/examples/nginx.conf}
  - {src: docs/examples/prometheus.yml, dst: /usr/share/doc/berth/examples/prometheus.yml}
  - {src: docs/metrics.md, dst: /usr/share/doc/berth/metrics.md}
  - {src: docs/operator-guide.md, dst: /usr/share/doc/berth/operator-guide.md}
  - {src: docs/glossary.md, dst: /usr/share/doc/berth/glossary.md}
  - {src: build/deb/licenses, dst: /usr/share/doc/berth/licenses, type: tree}
  - {src: build/deb/man1, dst: /usr/share/man/man1, type: tree}
  - {src: build/deb/man8, dst: /usr/share/man/man8, type: tree}
  - {src: build/deb/berth.bash, dst: /usr/share/bash-completion/completions/berth}
  - {src: build/deb/_berth, dst: /usr/share/zsh/vendor-completions/_berth}
  - {src: build/deb/berth.fish, dst: /usr/share/fish/vendor_completions.d/berth.fish}
scripts:
  postinstall: packaging/deb/postinst
  preremove: packaging/deb/prerm
  postremove: packaging/deb/postrm
