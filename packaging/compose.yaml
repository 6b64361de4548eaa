# SPDX-License-Identifier: Apache-2.0
# Runs a node that is already set up, and the web page. See docs/containers.md.
name: blocktree

x-common: &common
  image: localhost/blocktree
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  restart: always

services:
  node:
    <<: *common
    container_name: blocktree
    network_mode: host
    volumes: ["blocktree:/data"]
    # A node usually stops at once, but the default of ten seconds can be too short for running calls.
    stop_grace_period: 15m
    healthcheck:
      test: [CMD, btnode, health, --dir, /data/node]
  web:
    <<: *common
    container_name: blocktree-web
    network_mode: host
    # Never add the node's volume, which has the keys of the node and the owner.
    volumes: ["blocktree-web:/data"]
    command: btrpc web --listen :8443

# Compose neither creates nor deletes external volumes, even with `down --volumes`.
volumes:
  blocktree: {name: blocktree, external: true}
  blocktree-web: {name: blocktree-web, external: true}
