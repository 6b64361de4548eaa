// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing
import Web

@Suite("Confined programs", .needs("landlock"), .timeLimit(.minutes(5)), .timed)
struct ConfinedProgramTests {
  private static let limits = ConfinedProgram.Limits(memoryBytes: 16 << 20)

  private func confined(_ script: String, _ limits: ConfinedProgram.Limits = Self.limits) async throws -> String {
    let bash = try #require(ConfinedProgram(named: "bash"))
    return String(decoding: try await bash.run(["--norc", "-c", script], input: MemoryFile(), limits), as: UTF8.self)
  }

  /// Returns a socket that listens on the loopback interface, and its port.
  private func listener() throws -> (Int32, UInt16) {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    var address = sockaddr_in()
    (address.sin_family, address.sin_addr.s_addr) = (sa_family_t(AF_INET), inet_addr("127.0.0.1"))
    var generic = unsafeBitCast(address, to: sockaddr.self)
    var size = socklen_t(MemoryLayout<sockaddr>.size)
    let results = [bind(descriptor, &generic, size), listen(descriptor, 4), getsockname(descriptor, &generic, &size)]
    try #require(results == [0, 0, 0])
    return (descriptor, unsafeBitCast(generic, to: sockaddr_in.self).sin_port.bigEndian)
  }

  @Test("a child reaches no file, listener or process that it reaches without confinement")
  func reach() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let file = "\(scratch.path)/own"
    try Data("text\n".utf8).write(to: URL(filePath: file))
    let (listener, port) = try self.listener()
    defer { close(listener) }
    let script = """
      read line < \(file) && echo read
      echo >> \(file) && echo write
      echo > \(file).new && echo create
      compgen -G '\(scratch.path)/o?n' >&2 && echo list
      true < /dev/tcp/127.0.0.1/\(port) && echo connect
      kill -0 \(getpid()) && echo signal
      test -n "${HOME-}${BLOCKTREE_PROFILE-}" && echo environment
      echo end
      """
    #expect(try await self.confined(script) == "end\n")
    let free = try await Shell(directory: scratch.path, profile: scratch.path).run(script).output
    #expect(free == "read\nwrite\ncreate\nlist\nconnect\nsignal\nenvironment\nend\n")
  }

  @Test("a child inherits no open file, and starts no process")
  func isolation() async throws {
    let file = open("/dev/null", O_RDONLY)
    defer { close(file) }
    let script = "for n in 0 \(file); do test -e /proc/self/fd/$n && echo $n; done; true"
    #expect(try await self.confined(script) == "0\n")
    await #expect(throws: ConfinedProgram.Failure.self) { try await self.confined("(true); true") }
  }

  @Test("memory, output, processor time and elapsed time have limits")
  func exceeding() async throws {
    let large = "printf -v text %20000000s"
    #expect(try await self.confined(large, .init(memoryBytes: 256 << 20)) == "")
    await #expect(throws: ConfinedProgram.Failure.self) { try await self.confined(large) }
    var limits = Self.limits
    (limits.outputBytes, limits.processorSeconds) = (1_000, 1)
    await #expect(throws: ConfinedProgram.Failure.self) { try await self.confined("printf %2000s", limits) }
    let endless = "while true; do true; done"
    await #expect(throws: ConfinedProgram.Failure.program(message: "")) { try await self.confined(endless, limits) }
    limits.elapsedMilliseconds = 10
    await #expect(throws: ConfinedProgram.Failure.system(step: "waiting", code: ETIMEDOUT)) {
      try await self.confined(endless, limits)
    }
  }
}
