// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Restores that are killed in their last steps, or that root runs for another user")
struct RepeatedRestoreTests {
  private let node: NodeUnderTest

  /// `kill_at_report` runs a restore whose output blocks, and kills it when its store is in place. Tests then undo
  /// renames, to get the states of earlier kills.
  private static let prelude = """
    unset SUDO_USER
    kill_at_report() {
      mkfifo full; exec 3<> full
      dd if=/dev/zero of=full bs=4096 oflag=nonblock || true
      "$@" >&3 &
      until [[ -e node/restore.json && ! -e node/generation-1.restoring && ! -e node/generation-1.incoming ]] &&
        [[ -e node/generation-1/store ]]; do kill -0 $!; sleep 0.05; done
      kill -KILL $!; wait $! || true
      cp -al node killed
    }
    """

  init() async throws {
    self.node = try await NodeUnderTest.initialized()
    try await self.run("mkdir stick; mv node/root-key.pem stick; mv node/profile me")
    let process = try await self.node.start()
    try await self.run("echo saved | btrpc put - /file; btrpc backup create backups")
    try await process.stop()
  }

  private func run(_ script: String) async throws {
    try await Shell(directory: self.node.scratch.path, profile: self.node.scratch.path + "/me")
      .succeed("\(Self.prelude)\n\(script)")
  }

  private func expectFile() async throws {
    let process = try await self.node.start()
    try await self.run("test $(btrpc cat /file) = saved")
    try await process.stop()
  }

  @Test("a repeat finishes the moves into a new directory, and installs the profile")
  func newDirectory() async throws {
    try await self.run(
      """
      rm -r node me; mkdir -p node/lost+found
      restore=(btnode restore --dir node --from backups --root-key stick/root-key.pem)
      kill_at_report "${restore[@]}"
      repeat() {
        "${restore[@]}" > said
        grep "^restored /node1" said; grep "/me is a new profile of /owner" said
        diff --recursive killed/profile me
        diff --recursive --exclude profile --exclude restore.json killed node
        test ! -e node/profile -a ! -e node/restore.json
      }
      rewind() { rm -rf node me; cp -al killed node; }
      repeat
      # The profile was copied, and its original partly deleted.
      cp -al killed/profile killed/restore.json node; rm node/profile/key.pem; repeat
      cp -al killed/restore.json node; repeat
      rewind; mv node/generation-1 node/generation-1.incoming; repeat
      for unmoved in '' node.json 'node.json profile credential generation-1.restoring'; do
        rewind; mv node/generation-1 node/generation-1.restoring; mkdir -m 700 node/.incomplete
        for name in $unmoved; do mv node/$name node/.incomplete; done
        repeat
      done
      fails_with set-aside "${restore[@]}"
      """)
    try await self.expectFile()
  }

  @Test("a repeat finishes a salvage whose source was set aside, but not after the node has run")
  func salvage() async throws {
    let command = "btnode restore --dir node --from node/generation-1 --accept-loss"
    try await self.run(
      """
      kill_at_report \(command)
      for undone in 1 2; do
        rm -r node; cp -al killed node; mv node/generation-1 node/generation-1.restoring
        if ((undone == 2)); then mv node/generation-1.replaced-* node/generation-1; fi
        \(command) > said
        grep 'the former store is in node/generation-1.replaced-' said
        cmp killed/generation-1/store node/generation-1/store
        cmp killed/generation-1.replaced-*/store node/generation-1.replaced-*/store
      done
      cp -al killed/restore.json node
      """)
    try await self.expectFile()
    try await self.run("\(command); if cmp killed/generation-1/store node/generation-1/store; then exit 1; fi")
  }

  @Test("root restores with the groups of the directory's owner, and says if the owner is shut out", .needs("root"))
  func ownersGroups() async throws {
    try await self.run(
      """
      chmod 755 .; install -d -g 61003 -m 770 pool; cp -a node pool; chown -R 61001:61001 pool/node
      { cat /etc/passwd; echo keeper:x:61001:61001::/:/bin/sh; } > passwd
      restore() {
        { cat /etc/group; echo "storage:x:61003:$1"; } > group
        unshare --mount sh -ec 'mount --bind passwd /etc/passwd; mount --bind group /etc/group
          exec btnode restore --dir pool/node --from backups --set-aside'
      }
      if restore '' 2> said; then exit 1; fi
      grep 'Permission denied' said
      restore keeper
      test -z "$(find pool/node ! -uid 61001)"
      """)
  }

  @Test("root reads private backups and keys, and writes as the directory's owner", .needs("root"))
  func otherUser() async throws {
    try await self.run(
      """
      chmod 755 .; chown -R 61001:61001 node; chown -R 61002:61002 backups stick me
      inputs() { find backups stick me -printf '%p %m %U\\n' | sort; }
      before=$(inputs)
      restore() {
        btnode restore --dir node "$@"
        test -z "$(find node ! -uid 61001)"
      }
      restore --from backups --root-key stick/root-key.pem --set-aside --key-from me
      restore --from node/generation-1 --accept-loss
      rm -r node; install -d -o 61001 -g 61001 node
      BLOCKTREE_PROFILE=$PWD/new restore --from backups --root-key stick/root-key.pem --profile me --accept-loss
      test "$(inputs)" = "$before"
      test -z "$(find new ! -uid 0)"
      cmp me/key.pem new/key.pem
      chown -R 0:0 node me
      """)
    try await self.expectFile()
  }
}
