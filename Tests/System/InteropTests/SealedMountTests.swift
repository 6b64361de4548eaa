// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

/// Mounts a directory for a user who has its key, but no permission there.
@Suite(
  "btrpc mount --sealed", .needsMake, .serialized, .scene(["BLOCKTREE_METRICS_LISTEN": "\(metricsHost):9464"]),
  .timeLimit(.minutes(15)), .timed,
  .needs("mounts"))
struct SealedMountTests {
  private let scratch: Scratch
  private let owner: Shell
  private let alice: Shell
  private let ownerProfile: String

  init() throws {
    let scene = try Scene.current
    self.scratch = try Scratch()
    self.ownerProfile = "\(scene.directory)/node/profile"
    self.owner = Shell(directory: self.scratch.path, profile: self.ownerProfile)
    self.alice = Shell(directory: self.scratch.path, profile: "\(scene.directory)/alice")
  }

  /// The present samples of a metric of the node.
  private func metric(_ name: String) async throws -> String {
    try await self.owner.succeed(
      """
      exec 3<>/dev/tcp/\(metricsHost)/9464
      printf 'GET /metrics HTTP/1.1\\r\\nHost: localhost\\r\\nConnection: close\\r\\n\\r\\n' >&3
      cat <&3 | grep '^\(name)'
      """)
  }

  @Test("programs read names and contents that the node has not decrypted, and cannot change them")
  func programs() async throws {
    try await self.owner.succeed(
      """
      head -c 3000000 /dev/urandom > large
      btrpc mkdir -p -m 0700 /sealed/sub
      btrpc put large /sealed/sub
      printf text | btrpc put -m 0600 - /sealed/file
      btrpc ln -s sub/large /sealed/link
      btrpc grant /sealed /alice --key
      """)
    let (plain, sealed) = ("blocktree_plain_bytes_sent_total", "blocktree_sealed_bytes_sent_total")
    let before = (plain: try await self.metric(plain), sealed: try await self.metric(sealed))
    try await self.alice.succeed(
      """
      mkdir m
      trap 'test ! -d m/. || btrpc umount --force m || true' EXIT
      btrpc mount --sealed --log log /sealed m 2> said
      grep --quiet read-only said
      test "$(ls m | xargs)" = 'file link sub'
      test "$(cat m/file)" = text
      cmp m/link large
      cmp <(dd if=m/sub/large bs=5000 skip=200 count=1 status=none) <(dd if=large bs=5000 skip=200 count=1 status=none)
      test "$(stat -c '%a %s' m/file)" = '600 4'
      test "$(stat -c %s m/sub/large)" = 3000000
      test "$(cd m/sub && ls)" = large
      test -r m/file
      df m

      for change in 'touch m/new' 'rm m/file' 'mkdir m/d' 'chmod 644 m/file' 'ln -s a m/l'; do
        if $change 2> error; then exit 1; fi
        grep --quiet 'Read-only file system' error
      done
      exec 4< m/file
      if flock --shared 4 2> error; then exit 1; fi
      grep --quiet 'No locks available' error
      exec 4<&-

      printf other | btrpc --profile '\(self.ownerProfile)' put - /sealed/file
      test "$(cat m/file)" = other
      test ! -s log
      btrpc umount m
      trap - EXIT
      """)
    #expect(try await self.metric(plain) == before.plain)
    #expect(try await self.metric(sealed) != before.sealed)
  }

  @Test("as the doctor advises, a sealed mount gets the files out of a directory whose key no node has")
  func keylessDirectory() async throws {
    try await self.owner.succeed(
      """
      btrpc mkdir -p /keyless/sub; printf text | btrpc put - /keyless/sub/file
      btrpc user add /keyless/user --create-profile user
      btrpc grant /keyless /alice --key; btrpc revoke /keyless --parent
      btrpc doctor > said || true
      grep 'btrpc mount --sealed /keyless FOLDER' said
      """)
    try await self.alice.succeed(
      """
      mkdir m
      trap 'test ! -d m/. || btrpc umount --force m || true' EXIT
      btrpc mount --sealed --log log /keyless m
      cp -r m/sub copy
      test "$(cat copy/file)" = text
      btrpc umount m
      trap - EXIT
      """)
  }

  @Test("a sealed mount needs the key, and stops working when the key is revoked")
  func keys() async throws {
    try await self.owner.succeed("btrpc mkdir -m 0700 /taken; printf text | btrpc put - /taken/file; mkdir m")
    let refused = try await self.alice.run("btrpc mount --sealed /taken m")
    #expect(refused.status == 1 && refused.errors.contains("has no key for this"), "\(refused)")
    try await self.owner.succeed("btrpc grant /taken /alice --key")
    try await self.alice.succeed(
      """
      trap 'test ! -d m/. || btrpc umount --force m || true' EXIT
      btrpc mount --sealed --read-only --log log /taken m 2> said
      test ! -s said
      test "$(cat m/file)" = text
      btrpc --profile '\(self.ownerProfile)' revoke /taken /alice --wait
      if cat m/file; then exit 1; fi
      btrpc umount --force m
      trap - EXIT
      """)
  }
}

private let metricsHost = NodeUnderTest.newHost()
