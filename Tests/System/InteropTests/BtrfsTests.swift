// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

/// The profile `dup` stands for a mirror: it keeps two copies, and needs only one loop device.
@Suite("A node on btrfs", .needsMake, .timeLimit(.minutes(15)), .timed, .needs("btrfs"))
struct BtrfsTests {
  /// Runs a script in a mount namespace, where the image `disk` is mounted at `m`.
  private func succeed(profile: String, _ script: String) async throws {
    let scratch = try Scratch()
    try await Shell(directory: scratch.path, profile: "\(scratch.path)/profile").succeed(
      """
      cat > script << 'END'
      PATH=$PATH:/usr/sbin:/sbin; unset SUDO_USER SUDO_UID
      new() { btnode setup --new --no-start --listen 127.0.0.1:0 --dir "$@" < /dev/null; }
      start() {
        : > out; btnode run --dir m/node > out 2>> log & node=$!
        until grep -q ^ready out; do kill -0 $node; sleep 0.1; done
      }
      stop() { kill $node; wait $node; }
      in_place() { lsattr -d "$1" | cut -d ' ' -f 1 | grep C; }
      data=m/node/generation-1/data/sectors-000000
      truncate -s 900M disk; mkdir m; mkfs.btrfs -q -d \(profile) disk; mount -o loop disk m
      \(script)
      END
      export -f fails_with
      unshare --mount bash -euxo pipefail script
      """)
    withExtendedLifetime(scratch) {}
  }

  @Test("Only a single copy loses its checksums, and the doctor's command restores them after a conversion")
  func copyOnWrite() async throws {
    try await self.succeed(
      profile: "single",
      """
      btrfs subvolume create m/stick; new m/node --root-key-to m/stick/key.pem > said; grep "node's own disk" said
      in_place $data
      advice() { btrpc doctor > said || test -s said; sed -n 's/.*: \\((cd \\)DIR/\\1m\\/node/p' said > advice; }
      start; head -c 1M /dev/urandom > photo; btrpc put photo /photo
      advice; test ! -s advice
      btrfs balance start -dconvert=dup m
      advice; fails_with 'failed to get lock' bash advice
      stop; bash advice; (! in_place $data)
      start; btrpc cat /photo | cmp - photo
      advice; test ! -s advice; stop

      mkdir m/flagged; chattr +C m/flagged; BLOCKTREE_PROFILE=$PWD/second new m/flagged/node --root-key-to second.pem
      for file in m/flagged/node/generation-1/{index.sqlite,log/*,data/*}; do test -f $file; (! in_place $file); done
      """)
  }

  @Test("A scrub finds damage below the page cache", arguments: usually(["single"], soak: ["single", "dup"]))
  func scrub(_ profile: String) async throws {
    try await self.succeed(
      profile: profile,
      """
      new m/node --root-key-to key.pem; start; head -c 8M /dev/urandom | btrpc put - /film
      sync -f m; dd if=$data iflag=nocache count=0; btrpc cat /film > /dev/null
      python3 - $data << 'PYTHON'
      import os, sys
      store, disk = os.open(sys.argv[1], os.O_RDONLY), os.open("disk", os.O_RDWR)
      wanted = {os.pread(store, 4096, slot * 4096) for slot in range(300, 1900, 160)}
      assert len(wanted) == 10 and bytes(4096) not in wanted
      for start in range(0, 900 << 20, 4096):
          block = os.pread(disk, 4096, start)
          if block in wanted: os.pwrite(disk, bytes([block[0] ^ 1]), start)
      PYTHON
      (! btrpc cluster scrub --wait --rate 500 &> said); grep ' 10 damaged' said; stop
      """)
  }

  @Test("On a full mirror, a node reuses the space of removed files, and continues when space is freed", .soak)
  func fullMirror() async throws {
    try await self.succeed(
      profile: "dup",
      """
      new m/node --root-key-to key.pem; start; head -c 16M /dev/urandom > film
      count=0; while btrpc put film /old$count 2> said; do count=$((count + 1)); done; grep 'is full' said
      for old in $(seq 0 2 $((count - 1))); do btrpc rm --permanent /old$old; done
      for new in $(seq $((count / 2 - 1))); do btrpc put film /new$new; done

      # Take all space that the node releases, until even its log finds none.
      btrpc mkdir /a; names=(a b)
      until grep 'the reserve is used up' log; do
        kill -0 $node; sync -f m; (! dd if=/dev/zero bs=4K >> m/ballast)
        if btrpc --timeout 3s mv /${names[0]} /${names[1]}; then names=(${names[1]} ${names[0]}); fi
        head -c 20K film | btrpc --timeout 3s put - /note || btrpc --timeout 3s rm --permanent /note || true
      done
      rm m/ballast; sync -f m
      until btrpc put film /last; do kill -0 $node; sleep 1; done
      for name in old1 new1 last; do btrpc cat /$name | cmp - film; done; stop
      """)
  }
}
