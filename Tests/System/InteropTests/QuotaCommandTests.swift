// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Reaches a limit on space in every way in which files are stored.
@Suite("btrpc quota", .needsMake, .serialized, .scene(), .timeLimit(.minutes(15)), .timed)
struct QuotaCommandTests {
  private let profile: String
  private let scratch: Scratch
  private let bash: Shell

  init() throws {
    self.profile = "\(try Scene.current.directory)/node/profile"
    self.scratch = try Scratch()
    self.bash = Shell(directory: self.scratch.path, profile: self.profile)
  }

  /// Makes a directory with a limit of 1 MiB, and a file that does not fit.
  private func limit(_ path: String) async throws {
    try await self.bash.succeed(
      """
      btrpc mkdir \(path)
      btrpc quota set \(path) 1M
      head -c 2000000 /dev/urandom > large
      """)
  }

  @Test("a limit is named where it refuses a file, and shown with the space in use")
  func commands() async throws {
    try await self.limit("/limited")
    try await self.bash.succeed(
      """
      (! btrpc put large /limited/large 2> error)
      grep --quiet 'the limit of 1.0MB for /limited is too small.*at least 2.0MB' error
      btrpc put large /unlimited
      head -c 500000 large | btrpc put - /limited/small
      btrpc df /limited | grep --quiet '^/limited *1.0M *492K *49%$'
      btrpc quota list | grep --quiet '^/limited '
      (! btrpc quota set /limited/small 1M 2> error)
      grep --quiet 'not a directory' error
      for size in 0 -1 1X 9999999P; do (! btrpc quota set /limited -- $size 2> /dev/null); done
      btrpc quota set /limited off
      btrpc put large /limited/large
      btrpc quota list | grep --quiet 'there are no limits'
      """)
  }

  @Test("a short pipe spares another user's trash, but a redirected file does not")
  func shortPipe() async throws {
    try await self.limit("/limited-pipe")
    try await self.bash.succeed(
      """
      btrpc chmod 777 /limited-pipe
      btrpc trash keep /limited-pipe 1d
      btrpc user add /piper --create-profile piper
      head -c 1048576 large > full
      btrpc --profile piper put full /limited-pipe/removed
      btrpc --profile piper rm /limited-pipe/removed
      for size in 0 300000; do
        head -c $size large | (! btrpc put - /limited-pipe/new 2> error)
        grep --quiet 'the limit of 1.0MB for /limited-pipe' error
      done
      btrpc put - /limited-pipe/new < full
      btrpc quota set /limited-pipe off
      """)
  }

  @Test("a file that is larger than the whole limit does not cost the user the trash")
  func hopelessUpload() async throws {
    try await self.limit("/limited-trash")
    try await self.bash.succeed(
      """
      btrpc quota set /limited-trash 3M
      btrpc trash keep /limited-trash 1d
      btrpc put large /limited-trash/removed
      btrpc rm /limited-trash/removed
      cat large large large > larger
      (! btrpc put larger /limited-trash/larger 2> error)
      grep --quiet 'the limit of 3.0MB for /limited-trash is too small' error
      btrpc trash restore /limited-trash/removed
      btrpc cat /limited-trash/removed | cmp - large
      btrpc quota set /limited-trash off
      """)
  }

  @Test("a folder that leaves its share names the users who still read in it, and who still pay for it")
  func handover() async throws {
    try await self.limit("/limited-handover")
    try await self.bash.succeed(
      """
      for name in mover payer reader; do btrpc user add /$name --create-profile $name; done
      btrpc mkdir -m 0777 /moves; btrpc quota set --owner /mover 1M
      mover() { btrpc --profile mover "$@" 2> notes; }
      payer() { btrpc --profile payer "$@"; }
      mover mkdir /moves/team; mover share add /moves/team /payer
      for name in a b c; do
        payer mkdir /moves/team/$name; payer put large /moves/team/$name/f; payer grant /moves/team/$name/f /reader
      done
      mover mv /moves/team/a /moves
      grep '/reader can still read /moves/a/f' notes; grep 'still count for /payer,' notes
      mover mv /moves/team/b /moves/a; grep 'still count for /payer,' notes
      mover share end /moves/team
      grep '/reader can still read /moves/team/c/f' notes; grep 'still count for /payer,' notes
      (! btrpc tasks --wait /moves); (! btrpc tasks --wait /moves)
      btrpc doctor > findings || true; grep 'handover of /moves/team .* still count for /payer' findings
      mover mv /moves/team /moves/former; (! btrpc tasks --wait /moves/former)
      btrpc quota set --owner /mover off; btrpc tasks --wait /moves
      mover mv /moves/a /moves/d; (! grep 'still count' notes)
      """)
  }

  @Test("a tree that is too large for one commit is moved out of a limit by a copy", .soak)
  func largeMove() async throws {
    try await self.bash.succeed(
      """
      btrpc mkdir /limited-move
      btrpc quota set /limited-move 1G
      mkdir -p album/{1..6}
      touch album/{1..6}/{1..700}
      btrpc put -r album /limited-move
      btrpc mv /limited-move/album /moved 2> notes
      grep --quiet 'so it is copied' notes
      test "$(btrpc ls /moved/6 | wc -l) $(btrpc ls /limited-move | wc -l)" = '700 0'
      btrpc quota set /limited-move off
      """)
  }

  @Test("the limit of a removed directory is removed by the path that the list shows")
  func removedDirectory() async throws {
    try await self.limit("/limited-removed")
    try await self.bash.succeed(
      """
      btrpc trash keep / 1d
      btrpc rm -r /limited-removed
      btrpc quota list | grep --quiet '^/limited-removed '
      btrpc quota set /limited-removed off
      btrpc quota list | (! grep '^/limited-removed ')
      (! btrpc quota set /limited-removed off 2> error)
      grep --quiet 'does not exist' error

      btrpc mkdir /limited-removed
      btrpc quota set /limited-removed 1M
      btrpc rm -r /limited-removed
      btrpc mkdir /limited-removed
      btrpc quota set /limited-removed 2M
      test "$(btrpc quota list | grep --count '^/limited-removed ')" = 2
      btrpc quota set /limited-removed off
      btrpc quota list | (! grep '^/limited-removed ')
      """)
  }

  @Test("the page and WebDAV answer with status 507, and the page shows the limit", .needs("curl"))
  func web() async throws {
    try await self.limit("/limited-web")
    let page = try await ServedPage.start(self.profile)
    let (addresses, dav) = (page.addresses, page.addresses.webDAV)
    try await self.bash.succeed(
      """
      page=\(addresses.origin) dav='\(dav.url)'
      curl --silent --output /dev/null --cookie-jar jar --location '\(addresses.url)'
      get() { curl --silent --cookie jar --header "Origin: $page" "$@"; }
      upload=$(get --upload-file large --write-out '%{http_code}' --output answer $page/files/limited-web/large)
      test "$upload" = 507
      get $page/files/limited-web/ | grep --quiet '0B of 1.0MB used in /limited-web'
      upload=$(curl --silent --user '\(dav.user):\(dav.password)' --upload-file large --output /dev/null \\
        --write-out '%{http_code}' "${dav%/}/limited-web/large")
      test "$upload" = 507
      # This upload fits when removed files are deleted. It arrives in several parts.
      btrpc quota set /limited-web 10M
      btrpc trash keep /limited-web 1d
      head -c 1000000 /dev/urandom > part
      for number in $(seq 9); do btrpc put part /limited-web/$number; btrpc rm /limited-web/$number; done
      head -c 6000000 /dev/urandom > film
      upload=$(curl --silent --user '\(dav.user):\(dav.password)' --upload-file film --output /dev/null \\
        --write-out '%{http_code}' "${dav%/}/limited-web/film")
      test "$upload" = 201
      btrpc get /limited-web/film - | cmp - film
      btrpc quota set /limited-web off
      """)
    try await page.end()
  }

  @Test(
    "programs in a mounted folder get EDQUOT, and df shows the limit",
    .needs("mounts"))
  func mounted() async throws {
    try await self.limit("/limited-mount")
    try await self.bash.succeed(
      """
      export XDG_STATE_HOME=$PWD/state
      mkdir m
      trap 'test ! -d m/. || btrpc umount --force m || true' EXIT
      btrpc mount /limited-mount m
      (! cp large m/large 2> error)
      grep --quiet 'Disk quota exceeded' error
      rm -f m/large
      echo 'my only copy' > m/letter
      (! cp large m/letter 2> /dev/null)
      test "$(cat m/letter)" = 'my only copy'
      head -c 4096 large > m/small
      test "$(df --output=size --block-size=1 m | tail -n 1 | xargs)" = 1048576
      btrpc umount m
      trap - EXIT
      btrpc quota set /limited-mount off
      """)
  }
}
