// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Glibc
import Node
import TestSupport
import Testing

@Suite("Notifications to a service manager", .timeLimit(.minutes(15)), .timed)
struct SystemdNotifierTests {
  @Test("The manager learns when a process is ready, that it is alive, and when it stops")
  func process() async throws {
    let node = try await NodeUnderTest.initialized()
    let manager = try ManagerSocket("\(node.scratch.path)/manager")
    let process = try await node.start(environment: [
      // Without a reader, many signs of life would fill the socket and block the last message.
      "NOTIFY_SOCKET": manager.name, "WATCHDOG_USEC": "1000000", "BLOCKTREE_LOG_FORMAT": "journal",
    ])
    let address = try #require(try node.profile.startingPoints.first?.address)
    try await manager.wait(for: "READY=1\nSTATUS=serving /node1 at \(address)")
    for _ in 0..<3 { try await manager.wait(for: "WATCHDOG=1") }
    #expect(node.logText.contains("<6>serving address=\(address)"), "\(node.logText)")
    process.signal(SIGTERM)
    try await manager.wait(for: "STOPPING=1\nSTATUS=stopping")
    #expect(try await process.end().status == 0, "\(node.logText)")
  }

  @Test("A process that waits for other members reports ready, because nothing is left to do on its machine")
  func waiting() async throws {
    let node = try await NodeUnderTest.initialized()
    let first = try await node.start()
    let other = try NodeUnderTest()
    let address = "\(NodeUnderTest.newHost()):7777"
    let request = try await Program.succeed(
      "btnode", ["request", "--dir", other.directory, "--listen", address])
    try request.bytes.write(to: .init(filePath: "\(other.scratch.path)/request"))
    let package = try await Program.succeed(
      "btrpc",
      [
        "node", "add", "/node2", "--services", "sector,filesystem", "--request", "\(other.scratch.path)/request",
        "--profile", "\(node.directory)/profile",
      ])
    try package.bytes.write(to: .init(filePath: "\(other.scratch.path)/package"))
    try await Program.succeed(
      "btnode", ["join", "--dir", other.directory, "--credential", "\(other.scratch.path)/package"])
    // No member is left that could admit the new process.
    try await first.stop()
    let manager = try ManagerSocket("\(other.scratch.path)/manager")
    let process = try other.launch(
      ["run", "--dir", other.directory], environment: ["NOTIFY_SOCKET": manager.name])
    try await manager.wait { $0.hasPrefix("READY=1\nSTATUS=") && $0.contains("waiting") }
    // The waiting process cannot check credentials, and does not claim that this one is invalid.
    var caller: Program.End?
    try await eventually {
      caller = try await Program.run(
        "btrpc", ["ls", "/", "--address", address, "--profile", "\(node.directory)/profile"])
      return caller?.errors.contains("Connection refused") == false
    }
    let end = try #require(caller)
    #expect(end.status != 0 && !end.errors.contains("refuses your credential"), "\(end)")
    try await process.stop()
  }

  @Test("The manager's socket can be a file or an abstract name", arguments: [false, true])
  func places(isAbstract: Bool) async throws {
    let scratch = try Scratch()
    let manager = try ManagerSocket(
      isAbstract ? "@blocktree-test-\(UInt64.random(in: .min ... .max))" : "\(scratch.path)/s")
    let sender = try #require(SystemdNotifier(environment: ["NOTIFY_SOCKET": manager.name], process: 1))
    #expect(sender.notify(.ready("two\nlines")))
    try await manager.wait(for: "READY=1\nSTATUS=two lines")
    #expect(sender.watchdogTimeout == nil)
  }

  @Test("No notifications are sent if the environment names no usable socket")
  func nobody() throws {
    for name in [nil, "", "@", "relative", "vsock:2:1", "/" + String(repeating: "a", count: 200)] {
      let environment = name.map { ["NOTIFY_SOCKET": $0] } ?? [:]
      #expect(SystemdNotifier(environment: environment, process: 1) == nil, "\(name ?? "none")")
    }
    let scratch = try Scratch()
    let gone = try #require(SystemdNotifier(environment: ["NOTIFY_SOCKET": "\(scratch.path)/gone"], process: 1))
    #expect(!gone.notify(.alive))
  }

  @Test(
    "The watchdog's interval and process are read from the environment",
    arguments: [
      (["WATCHDOG_USEC": "2000000"], Duration.seconds(2)),
      (["WATCHDOG_USEC": "2000000", "WATCHDOG_PID": "7"], .seconds(2)),
      (["WATCHDOG_USEC": "2000000", "WATCHDOG_PID": "8"], nil), (["WATCHDOG_USEC": "0"], nil),
      (["WATCHDOG_USEC": "soon"], nil), ([:], nil),
    ] as [([String: String], Duration?)])
  func watchdog(environment: [String: String], time: Duration?) throws {
    let environment = environment.merging(["NOTIFY_SOCKET": "/run/manager"]) { $1 }
    #expect(try #require(SystemdNotifier(environment: environment, process: 7)).watchdogTimeout == time)
  }
}

/// A manager's socket that receives notifications.
private final class ManagerSocket: Sendable {
  /// The value of `NOTIFY_SOCKET`.
  let name: String
  private let file: Int32

  init(_ name: String) throws {
    self.name = name
    self.file = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue), 0)
    var place = sockaddr_un()
    place.sun_family = sa_family_t(AF_UNIX)
    withUnsafeMutableBytes(of: &place.sun_path) { $0.copyBytes(from: name.utf8) }
    if name.hasPrefix("@") { place.sun_path.0 = 0 }
    let length = socklen_t(MemoryLayout<sa_family_t>.size + name.utf8.count + (name.hasPrefix("@") ? 0 : 1))
    let bound = withUnsafePointer(to: &place) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { bind(self.file, $0, length) }
    }
    try #require(bound == 0)
  }

  deinit { close(self.file) }

  /// Receives messages until one matches.
  func wait(_ isMeant: (String) -> Bool) async throws {
    try await eventually {
      var buffer = [UInt8](repeating: 0, count: 4_096)
      while true {
        let count = recv(self.file, &buffer, buffer.count, 0)
        guard count >= 0 else { return false }
        if isMeant(String(decoding: buffer.prefix(count), as: UTF8.self)) { return true }
      }
    }
  }

  func wait(for text: String) async throws { try await self.wait { $0 == text } }
}
