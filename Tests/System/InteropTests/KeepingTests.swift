// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Shows that commands that fail, or whose arguments conflict, destroy nothing.
@Suite("Commands that destroy nothing", .needsMake, .serialized, .scene(), .timeLimit(.minutes(15)), .timed)
struct KeepingTests {
  private let scratch: Scratch
  private let bash: Shell

  init() throws {
    let scene = try Scene.current
    self.scratch = try Scratch()
    self.bash = Shell(directory: self.scratch.path, profile: "\(scene.directory)/node/profile")
  }

  @Test("btrpc keeps both of two files of one name")
  func sameName() async throws {
    try await self.bash.succeed(
      """
      btrpc mkdir /same /same/a /same/b /same/all
      for d in a b; do echo $d | btrpc put - /same/$d/report; echo $d | btrpc put - /same/$d/$d; done
      """)
    let move = try await self.bash.run("btrpc mv /same/a/report /same/b/report /same/b/b /same/all")
    #expect(move.status == 1 && move.errors.contains("/same/b/report: ") && !move.errors.contains("/same/a/report: "))
    let copy = try await self.bash.run("btrpc get /same/all/report /same/b/report /same/a/a .")
    #expect(copy.status == 1 && copy.errors.contains("report: this was just written"))
    let found = try await self.bash.succeed(
      "btrpc cat /same/all/report /same/b/report /same/all/b; cat report a; btrpc ls /same/all")
    #expect(found == "a\nb\nb\na\na\nb\nreport\n", "\(copy.errors)")
  }

  @Test("btrpc keeps the first of several files of one name, even if it takes longest to arrive")
  func firstOfOneName() async throws {
    try await self.bash.succeed(
      """
      btrpc mkdir /order /order/1 /order/1/t /order/2 /order/2/t /order/3 /order/3/t
      head -c 3M /dev/urandom > first
      btrpc put first /order/1/t/report
      btrpc ln -s nowhere /order/2/t/report
      for name in report other; do echo 3 | btrpc put - /order/3/t/$name; done
      """)
    for options in ["/order/1/t/report /order/3/t/report .", "-r /order/1/t /order/2/t /order/3/t ."] {
      let copy = try await self.bash.run("btrpc get \(options)")
      #expect(copy.status == 1 && copy.errors.contains("report: this was just written"), "\(copy)")
    }
    try await self.bash.succeed("cmp report first; cmp t/report first; test $(cat t/other) = 3")
  }

  @Test("'ln -f' keeps a file until its replacement can be made")
  func link() async throws {
    try await self.bash.succeed("btrpc mkdir /ln /ln/d; echo 1 | btrpc put - /ln/f; echo 2 | btrpc put - /ln/g")
    for target in ["/ln/missing", "/ln/f", "/ln/d"] {
      let end = try await self.bash.run("btrpc ln -f \(target) /ln/f")
      #expect(end.status == 1 && !end.errors.isEmpty, "\(target)")
    }
    let found = try await self.bash.succeed(
      """
      btrpc cat /ln/f
      btrpc ln -f /ln/g /ln/f
      btrpc ln -f /ln/g /ln/f   # They are one file already.
      btrpc cat /ln/f
      btrpc ln -sf g /ln/f
      btrpc cat /ln/f
      btrpc ls /ln
      """)
    #expect(found == "1\n2\n2\nd\nf\ng\n")
  }

  @Test("'rm -r' names files that it may not remove, and removes the rest")
  func removal() async throws {
    try await self.bash.succeed(
      """
      btrpc mkdir /rm /rm/a /rm/a/closed /rm/b
      btrpc chmod 0777 /rm /rm/a /rm/b
      for f in a/1 a/closed/2 b/3 4; do echo | btrpc put - /rm/$f; done
      """)
    let alice = try "--profile \(Scene.current.directory)/alice"
    let end = try await self.bash.run("btrpc \(alice) rm -r /rm/a /rm/b /rm/4")
    #expect(end.status == 1 && end.errors.contains("/rm/a/closed/2: permission denied"))
    #expect(!end.errors.contains("/rm/b"))
    let left = try await self.bash.succeed("btrpc ls /rm; btrpc ls /rm/a; btrpc ls /rm/a/closed")
    #expect(left == "a\nclosed\n2\n")
    try await self.bash.succeed("btrpc rm -r /rm")
  }

  @Test("'get -r' restores the names, times, hard links and holes of a tree")
  func tree() async throws {
    try await self.bash.succeed(
      """
      mkdir -p tree/d
      echo 1 > tree/one
      ln tree/one tree/d/other
      ln -s one tree/link
      touch --no-dereference --date 1999-01-02T03:04:05 tree/link tree/one tree/d
      echo x > "tree/$(printf 'caf\\351')"
      truncate --size 3M tree/sparse
      echo end >> tree/sparse
      btrpc put -r tree /back
      for _ in 1 2; do
        btrpc get -r /back .
        diff --recursive --no-dereference tree back
        test back/one -ef back/d/other
        test $(stat --format %Y back/link) = $(stat --format %Y tree/link)
        test $(stat --format %Y back/d) = $(stat --format %Y tree/d)
        test $(stat --format %b back/sparse) -lt 100
        ls -A back | (! grep part)
      done
      btrpc get -r /back new/
      cmp new/one tree/one
      """)
  }

  @Test("'put -r' links no name to an old file that it could not replace, and leaves no temporary name behind")
  func failedFirstName() async throws {
    let alice = try "--profile \(Scene.current.directory)/alice"
    try await self.bash.succeed(
      """
      mkdir x y
      echo 1 > x/a
      ln x/a y/b
      btrpc mkdir /linked
      btrpc chmod 0777 /linked
      btrpc \(alice) put -r x y /linked
      btrpc \(alice) chmod 0400 /linked/x/a
      btrpc chown /owner /linked/x
      btrpc chmod 0755 /linked/x
      echo 2 > x/a
      """)
    // The caller may not replace the first name, so the second one gets the new contents alone.
    let end = try await self.bash.run("btrpc \(alice) put -r x y /linked")
    #expect(end.status == 1 && end.errors.contains("/linked/x/a: permission denied"), "\(end)")
    #expect(try await self.bash.succeed("btrpc ls /linked/y; btrpc cat /linked/y/b") == "b\n2\n")
  }

  @Test("'get' names a file that this machine has no room for, and leaves nothing of it")
  func noRoom() async throws {
    try await self.bash.succeed("head -c 3M /dev/urandom | btrpc put - /large")
    let end = try await self.bash.run("ulimit -f 1000; btrpc get /large copy.bin")
    #expect(end.status == 1 && end.errors.contains("copy.bin: File too large"))
    #expect(try await self.bash.succeed("ls -A") == "")
  }
}
