// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import TestSupport
import Testing

/// Backs up and restores a cluster with the real programs, as operators do.
@Suite("Backups of a cluster", .needsMake, .serialized, .timeLimit(.minutes(15)), .timed)
struct BackupTests {
  private let node: NodeUnderTest
  private var directory: String { self.node.scratch.path }

  init() async throws { self.node = try await NodeUnderTest.initialized() }

  private struct Report: Decodable {
    var index: UInt64
    var term: UInt64
    var records: UInt64
    var bytes: UInt64
    var process: String
    var domain: String
  }

  @Test("a backup that is taken during writes has all earlier files, and a cluster can be restored from it")
  func restored() async throws {
    let first = try await self.node.start()
    try FileManager.default.createDirectory(atPath: "\(self.directory)/before", withIntermediateDirectories: true)
    for number in 0..<20 {
      let size = number * number * 7_001
      let bytes = makeBytes(size) { UInt8(truncatingIfNeeded: $0 &* 31 &+ number) }
      try Data(bytes).write(to: URL(filePath: "\(self.directory)/before/\(number)"))
    }
    try await self.btrpc(["put", "-r", "\(self.directory)/before", "/"])
    try await self.btrpc(["user", "add", "/alice", "--create-profile", "\(self.directory)/alice"])

    // Write until the backup is complete.
    let backup = "\(self.directory)/backup"
    let isDone = Atomic(false)
    let writing = Task {
      var count = 0
      repeat {
        try await self.btrpc(["put", "\(self.directory)/before/\(count % 20)", "/late-\(count)"])
        count += 1
      } while !isDone.load(ordering: .acquiring)
      return count
    }
    let made = try await self.report(["--json", "cluster", "backup", backup])
    isDone.store(true, ordering: .releasing)
    #expect(try await writing.value > 0)
    #expect(made.process == "/node1" && made.records > 20 && made.bytes > 1 << 20)
    let mode = try FileManager.default.attributesOfItem(atPath: backup)[.posixPermissions] as? Int
    #expect(mode == 0o600)
    // A backup replaces no file, and only the owner may make one.
    let again = try await self.run("btrpc", ["cluster", "backup", backup])
    #expect(again.status == 1 && again.errors.hasPrefix("btrpc: \(backup): "), "\(again)")
    let refused = try await self.run(
      "btrpc", ["--profile", "\(self.directory)/alice", "cluster", "backup", "\(self.directory)/other"])
    #expect(refused.status == 1 && refused.errors.contains("permission denied"), "\(refused)")
    #expect(!FileManager.default.fileExists(atPath: "\(self.directory)/other.partial"))
    // Write a backup to a pipe, too.
    let piped = "\(self.directory)/piped"
    let end = try await Program.run(
      "/bin/sh", ["-c", "'\(Program.path(of: "btrpc"))' cluster backup - > '\(piped)'"],
      environment: self.environment)
    #expect(end.status == 0, "\(end)")
    _ = try await self.report(["--json", "cluster", "verify-backup", piped])
    try await self.stop(first)

    // Verify the backup without a running process.
    let verified = try await self.report(["--json", "cluster", "verify-backup", backup])
    #expect(verified.index == made.index && verified.records == made.records && verified.domain == made.domain)

    // Lose the disk.
    let store = "\(self.node.directory)/generation-1"
    let occupied = try await self.run("btnode", ["restore", "--dir", self.node.directory, "--backup", backup])
    #expect(occupied.status == 1 && occupied.errors.contains("--set-aside"), "\(occupied)")
    try FileManager.default.moveItem(atPath: store, toPath: "\(self.directory)/lost")

    // A damaged backup leaves no store.
    var bytes = try Data(contentsOf: URL(filePath: backup))
    bytes[bytes.count / 2] ^= 4
    try bytes.write(to: URL(filePath: "\(self.directory)/damaged"))
    let damaged = try await self.run(
      "btnode", ["restore", "--dir", self.node.directory, "--backup", "\(self.directory)/damaged"])
    #expect(damaged.status == 1 && damaged.errors.contains("its content is damaged (byte "), "\(damaged)")
    let left = try FileManager.default.contentsOfDirectory(atPath: self.node.directory)
    #expect(left.allSatisfy { !$0.hasPrefix("generation-1") }, "\(left)")

    let said = try await Program.succeed(
      "btnode", ["restore", "--dir", self.node.directory, "--backup", backup])
    #expect(said.output.hasPrefix("restored /node1 from log entry \(made.index): "), "\(said)")
    let second = try await self.node.start()
    try await self.btrpc(["get", "-r", "/before", "\(self.directory)/after"])
    let diff = try await Program.run(
      "/usr/bin/diff", ["--recursive", "\(self.directory)/before", "\(self.directory)/after"])
    #expect(diff.status == 0, "\(diff.output)")
    // Former callers still have access, and the cluster can be written, verified and backed up.
    try await self.btrpc(["--profile", "\(self.directory)/alice", "ls", "/"])
    try await self.btrpc(["put", "\(self.directory)/before/9", "/new"])
    try await self.btrpc(["sector", "verify", "/before/19"])
    try await self.btrpc(["sector", "verify", "/new"])
    let status = try await self.btrpc(["cluster", "status"])
    #expect(status.contains("\nleader:      /node1\n"), "\(status)")
    let next = try await self.report(["--json", "cluster", "backup", "\(self.directory)/next"])
    #expect(next.index > made.index && next.term > made.term)
    try await self.stop(second)
    // The new file survives another restart.
    let third = try await self.node.start()
    try await self.btrpc(["get", "/new", "\(self.directory)/new"])
    try await self.stop(third)
  }

  @Test("a node refuses a backup of another domain")
  func foreign() async throws {
    let node = try await self.node.start()
    try await self.btrpc(["cluster", "backup", "\(self.directory)/backup"])
    try await self.stop(node)
    let other = "\(self.directory)/other"
    let made = try await self.run(
      "btnode", ["init", "--dir", other, "--listen", "127.0.0.1:0", "--root-key-to", "\(other).pem"])
    try #require(made.status == 0, "\(made)")
    try FileManager.default.removeItem(atPath: "\(other)/generation-1")
    let end = try await self.run("btnode", ["restore", "--dir", other, "--backup", "\(self.directory)/backup"])
    #expect(end.status == 1 && end.errors.contains("is a backup of another domain"), "\(end)")
    #expect(!FileManager.default.fileExists(atPath: "\(other)/generation-1"))
  }

  // MARK: Programs

  private var environment: [String: String] { ["BLOCKTREE_PROFILE": "\(self.node.directory)/profile"] }

  private func run(_ name: String, _ arguments: [String]) async throws -> Program.End {
    try await Program.run(name, arguments, environment: self.environment)
  }

  @discardableResult
  private func btrpc(_ arguments: [String]) async throws -> String {
    try await Program.succeed("btrpc", arguments, environment: self.environment).output
  }

  private func report(_ arguments: [String]) async throws -> Report {
    try await self.run("btrpc", arguments).json(Report.self)
  }

  private func stop(_ node: Program) async throws {
    let end = try await node.stop()
    #expect(!end.errors.contains("fault in a call"), "\(end.errors)")
  }
}
