// SPDX-License-Identifier: Apache-2.0

import FUSE
import Foundation
import TestSupport
import Testing

@Suite("A mounted filesystem", .needs("fuse"), .timed, .timeLimit(.minutes(15)))
struct FUSESessionTests {
  @Test("Common programs work in the folder")
  func programs() async throws {
    try await MemoryMount.with { mount in
      try await mount.succeed(
        """
        mkdir -p a/b
        echo one > a/b/one
        echo two >> a/b/one
        [ "$(cat a/b/one)" = $'one\\ntwo' ]
        source=$(mktemp)
        head -c 5000000 /dev/urandom > $source
        cp $source big
        cmp $source big
        rm $source
        ln big hard
        [ "$(stat -c %h big)" = 2 ]
        ln -s a/b link
        [ "$(ls link/)" = one ]
        mv a/b/one a/two
        [ ! -e a/b/one ]
        rmdir a/b
        (! rmdir a)
        chmod 600 big
        touch -d '1969-07-20 20:17:40.123456789 UTC' big
        [ "$(stat -c '%a %.9Y %s' big)" = '600 -14182939.876543211 5000000' ]
        truncate -s 3 big
        [ "$(stat -c %s hard)" = 3 ]
        touch $'odd \\n\\xff name'
        [ "$(find . -name 'odd*' | wc -l)" = 2 ]
        mkdir many; (cd many; seq 500 | xargs touch; [ "$(ls | wc -l)" = 500 ]; ls -l | tail -1)
        rm -r many
        [ "$(df --output=size . | tail -1)" -gt 0 ]
        exec 3<> gone
        rm gone
        echo still >&3
        [ "$(cat /proc/$$/fd/3)" = still ]
        rm -r *
        """)
      // The kernel has released all files and lookups.
      try await eventually { mount.filesystem.openCount == 0 && mount.filesystem.lookupCount == 0 }
    }
  }

  @Test("Programs can lock files and wait for each other")
  func locks() async throws {
    try await MemoryMount.with { mount in
      let holder = try mount.start("exec 3> file; flock 3; echo locked; cat; echo unlocks")
      #expect(try await holder.line() == "locked")
      #expect(try await mount.start("exec flock --nonblock file true").end().status == 1)
      let waiting = try mount.start("exec flock file echo mine")
      let impatient = try mount.start("exec flock file echo mine")
      try await eventually { mount.filesystem.waitingCount == 2 }
      // A program that waits for a lock can be stopped.
      impatient.signal(SIGTERM)
      #expect(try await impatient.end().status == -SIGTERM)
      try await eventually { mount.filesystem.waitingCount == 1 }
      #expect(try await holder.end().output == "locked\nunlocks\n")
      #expect(try await waiting.end().output == "mine\n")
    }
  }

  /// For a request that is never answered. Other requests report progress, so they do not time out.
  private static let timeout = Duration.seconds(1)

  @Test("A late answer gives an error, and its file is closed")
  func deadline() async throws {
    try await MemoryMount.with(FUSERequestLimits(timeout: Self.timeout)) { mount in
      for name in ["slow", "late"] {
        let end = try await mount.start("touch \(name)-not && mv \(name)-not \(name) && cat \(name)").end()
        #expect(end.status == 1)
        #expect(end.errors.contains("Input/output error"))
      }
      try await eventually { mount.filesystem.openCount == 0 }
      try await mount.succeed("echo fine > other && cat other")
    }
  }

  @Test("An error is returned even if the late operation cannot be cancelled")
  func deafness() async throws {
    var limits = FUSERequestLimits(timeout: Self.timeout)
    limits.requestCountMax = 2
    try await MemoryMount.with(limits) { mount in
      try await mount.succeed("touch not && mv not deaf")
      let readers = try (0..<2).map { _ in try mount.start("exec < deaf") }
      for reader in readers { #expect(try await reader.end().errors.contains("Input/output error")) }
      #expect(try await mount.start("ls").end().errors.contains("Input/output error"))
      mount.filesystem.openSlowFiles()
      try await eventually("both late files are opened") { mount.filesystem.completedOpenCount == 2 }
      try await eventually("both late files are released") { mount.filesystem.openCount == 0 }
      // The late requests count until their tasks end, shortly after the release.
      try await eventually("requests work again") { try await mount.start("exec < deaf").end().status == 0 }
    }
  }

  @Test("Stopped programs end at once, and other signals do not disturb them")
  func signals() async throws {
    try await MemoryMount.with { mount in
      try await mount.succeed("echo text > not && mv not slow")
      // Stopped directly, and after a signal that the program handles.
      for signals in [[SIGTERM], [SIGKILL], [SIGUSR1, SIGTERM]] {
        let reader = try mount.start("trap : USR1; exec < slow; echo never")
        try await eventually { mount.filesystem.waitingCount == 1 }
        for signal in signals { reader.signal(signal) }
        #expect(try await reader.end().status == -(signals.last ?? 0))
        try await eventually { mount.filesystem.waitingCount == 0 }
      }
      let reader = try mount.start("trap 'echo signal' USR1; exec < slow; cat")
      try await eventually { mount.filesystem.waitingCount == 1 }
      reader.signal(SIGUSR1)
      // Long enough for a wrong session to abort the request.
      try await Task.sleep(for: .milliseconds(300))
      mount.filesystem.openSlowFiles()
      #expect(try await reader.end().output == "signal\ntext\n")
    }
  }

  @Test("A small limit of requests works, and locks can be released while many programs wait for them")
  func limits() async throws {
    var limits = FUSERequestLimits(timeout: .seconds(300))
    limits.requestCountMax = 1
    limits.activeByteCountMax = 1
    limits.waitingLockCountMax = 3
    try await MemoryMount.with(limits) { mount in
      try await mount.succeed(
        """
        for i in 1 2 3 4 5 6; do (head -c 3000000 /dev/zero > $i; cmp -n 3000000 $i /dev/zero) & jobs[i]=$!; done
        for job in ${jobs[@]}; do wait $job; done
        [ "$(cat ? | wc -c)" = 18000000 ]
        """)
      let holder = try mount.start("exec 3> file; flock 3; echo locked; cat")
      #expect(try await holder.line() == "locked")
      let waiting = try (0..<3).map { _ in try mount.start("flock file true") }
      try await eventually { mount.filesystem.waitingCount == 3 }
      let refused = try await mount.start("flock file true").end()
      #expect(refused.errors.contains("No locks available"))
      _ = try await holder.end()
      for program in waiting { #expect(try await program.end().status == 0) }
    }
  }

  @Test("Unmounting ends the session even while programs use it")
  func unmounting() async throws {
    try await MemoryMount.with { mount in
      try await mount.succeed("touch not && mv not slow")
      let hanging = try mount.start("exec < slow")
      try await eventually { mount.filesystem.waitingCount == 1 }
      await #expect(throws: FUSEMountError.self) {
        try await FUSEMount.unmount(mount.path, ofType: MemoryMount.type)
      }
      try await FUSEMount.unmount(mount.path, ofType: MemoryMount.type, .byForce)
      #expect(try await hanging.end().status != 0)
    }
    try await MemoryMount.with { mount in
      let writing = try mount.start("exec > file; echo begun >&2; cat")
      try await eventually { writing.errors.contains("begun") }
      try await FUSEMount.unmount(mount.path, ofType: MemoryMount.type, .lazily)
      #expect(try FUSEMount.list(ofType: MemoryMount.type).allSatisfy { $0.path != mount.path })
      #expect(mount.filesystem.openCount == 1)
      #expect(try await writing.end().status == 0)
    }
  }

  @Test("A mount without a session is dead")
  func cancelling() async throws {
    try await MemoryMount.with { mount in
      try await mount.succeed("touch not && mv not slow")
      let hanging = try mount.start("exec < slow")
      try await eventually { mount.filesystem.waitingCount == 1 }
      mount.session.cancel()
      #expect(try await hanging.end().status == 1)
      #expect(try await mount.start("ls").end().errors.contains("Transport endpoint is not connected"))
    }
  }

  @Test("The session can tell the kernel about changes")
  func notifications() async throws {
    try await MemoryMount.with { mount in
      try await mount.succeed("mkdir a && ls a")
      #expect(mount.device.notify(.attributes(.root)) == 0)
      // Supported from Linux 6.16 on.
      #expect([0, EINVAL].contains(mount.device.notify(.names)))
      #expect([0, ENOENT].contains(mount.device.notify(.name(Array("a".utf8), in: .root))))
      #expect(mount.device.notify(.attributes(FUSENode(rawValue: 4_000))) == ENOENT)
      #expect(await mount.device.notifyOnThreadPool(.size(FUSENode(rawValue: 4_000), 1)) == ENOENT)
      #expect(await mount.device.notifyOnThreadPool(.contents(.root, offset: 0, byteCount: 0)) == 0)
    }
  }
}
