# Read by nfpm (pinned in tools/gen); tools/dist.sh sets the variables.
name: lacewing
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: net
priority: optional
maintainer: The Lacewing Authors
description: |
  MQTT broker for MQTT 3.1, 3.1.1 and 5.0 in one static binary.
  It implements the REST APIs of EMQ 2.x (v2) and EMQ X 3.0 (v3).
license: Apache-2.0
contents:
  - src: ${BIN}
    dst: /usr/bin/lacewing
    expand: true
    file_info: {mode: 0755}
  - src: ${STAGE}/service.conf
    dst: /etc/lacewing/lacewing.conf
    expand: true
    type: config|noreplace
    file_info: {mode: 0640, group: lacewing} # it holds the cookie and passwords
    packager: rpm
  # dpkg would stop an upgrade with a question about an edited conffile, so postinstall.sh copies this template instead.
  - src: ${STAGE}/service.conf
    dst: /usr/share/lacewing/lacewing.conf
    expand: true
    file_info: {mode: 0644}
    packager: deb
  - dst: /etc/lacewing
    type: dir
    file_info: {mode: 0755}
  - src: ${STAGE}/lacewing.conf
    dst: /usr/share/doc/lacewing/lacewing.conf.example
    expand: true
    file_info: {mode: 0644}
  - src: packaging/lacewing.service
    dst: /usr/lib/systemd/system/lacewing.service
    file_info: {mode: 0644}
  - src: ${STAGE}/doc
    dst: /usr/share/doc/lacewing
    expand: true
    type: tree
  - src: packaging/copyright
    dst: /usr/share/doc/lacewing/copyright
    file_info: {mode: 0644}
  - src: ${STAGE}/changelog.gz
    dst: /usr/share/doc/lacewing/changelog.gz
    expand: true
    file_info: {mode: 0644}
  - src: ${STAGE}/lacewing.1.gz
    dst: /usr/share/man/man1/lacewing.1.gz
    expand: true
    file_info: {mode: 0644}
  - src: ${STAGE}/completion.bash
    dst: /usr/share/bash-completion/completions/lacewing
    expand: true
    file_info: {mode: 0644}
  - src: ${STAGE}/completion.zsh
    dst: /usr/share/zsh/vendor-completions/_lacewing
    expand: true
    file_info: {mode: 0644}
    packager: deb
  - src: ${STAGE}/completion.zsh
    dst: /usr/share/zsh/site-functions/_lacewing
    expand: true
    file_info: {mode: 0644}
    packager: rpm
  - src: ${STAGE}/completion.fish
    dst: /usr/share/fish/vendor_completions.d/lacewing.fish
    expand: true
    file_info: {mode: 0644}
  - src: NOTICE
    dst: /usr/share/doc/lacewing/NOTICE
  - src: ${STAGE}/THIRD-PARTY-LICENCES
    dst: /usr/share/doc/lacewing/THIRD-PARTY-LICENCES
    expand: true
scripts:
  preinstall: packaging/preinstall.sh
  postinstall: packaging/postinstall.sh
  preremove: packaging/preremove.sh
  postremove: packaging/postremove.sh
