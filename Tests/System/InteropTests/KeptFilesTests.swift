// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

/// Reads a mounted directory while its only process is stopped.
@Suite(
  "btrpc mount --keep", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("mounts"))
struct KeptFilesTests {
  private static let status = "btrpc --json mount --status m | grep --quiet"

  @Test("programs read kept files while no process runs, change them afterwards, and rescue them")
  func train() async throws {
    let node = try await NodeUnderTest.initialized()
    let scratch = try Scratch()
    let shell = Shell(directory: scratch.path, profile: "\(node.directory)/profile")
    // One script, because the end of a script also ends its mounts.
    try await shell.succeed(
      """
      export XDG_STATE_HOME=$PWD/state
      wait_for() { for _ in $(seq 1200); do if eval "$1"; then return; fi; sleep 0.1; done; return 1; }
      start() {
        btnode run --dir "${1:-\(node.directory)}" > ready 2>> node.log &
        process=$!
        wait_for 'grep --quiet ^ready ready'
      }
      stop() { kill $process; wait $process; }
      trap 'test ! -d m/. || btrpc umount --force m || true; cat said >&2' EXIT

      start
      mkdir m other
      head -c 3000000 /dev/urandom > large
      btrpc mkdir -p /photos/2026
      btrpc put large /photos/2026
      printf first | btrpc put - /photos/note
      btrpc ln -s photos /link
      if btrpc mount --keep /link m 2> said; then exit 1; fi
      grep --quiet 'is a symbolic link to photos' said
      btrpc cluster backup --quiet saved
      btrpc mount --keep /photos m
      wait_for "\(Self.status) '\\"keptFileCount\\" *: *2'"
      printf second > m/note
      if btrpc mount --keep /photos other 2> said; then exit 1; fi
      grep --quiet 'already kept' said
      btrpc umount m
      btrpc mount --keep /photos m
      wait_for '\(Self.status) upToDateAt'

      stop
      test "$(cat m/note)" = second
      cmp m/2026/large large
      test "$(ls m | xargs)" = '2026 note'
      if touch m/new 2> error; then exit 1; fi
      grep --quiet 'Read-only file system' error
      btrpc mount --status m > status
      grep --quiet 'no node can be reached' status
      btrpc umount m

      btrpc mount --keep /photos m 2> said
      grep --quiet 'shows the kept files' said
      test "$(cat m/note)" = second
      if grep --recursive --quiet second state/blocktree/kept; then exit 1; fi

      start
      wait_for 'printf third > m/note'
      test "$(btrpc cat /photos/note)" = third
      btrpc umount m

      stop
      btnode restore --dir restored --backup saved --root-key '\(node.directory)/root-key.pem' \\
        --profile '\(node.directory)/profile'
      start restored
      btrpc mount --keep /photos m 2> said
      wait_for '\(Self.status) upToDateAt'
      eval "$(sed -n 's/.*run: //p' said)"
      test "$(ls rescued)" = note
      grep --quiet -e second -e third rescued/note
      btrpc umount m
      btrpc mount --forget /photos
      ls state/blocktree/kept | diff /dev/null -
      stop
      trap - EXIT
      """)
  }
}
