// SPDX-License-Identifier: Apache-2.0

import Backups
import BlocktreeClient
import DaemonClusters
import Foundation
import Synchronization
import TestSupport
import Testing
import Trust

@testable import Node

@Suite("Restores that take long")
struct LargeRestoreTests {
  /// Counts the bytes that a restore reads from its backup.
  private final class Meter: WorkProgress {
    let byteCount = Mutex<UInt64>(0)
    let onRead: @Sendable (UInt64) -> Void

    init(onRead: @escaping @Sendable (UInt64) -> Void = { _ in }) { self.onRead = onRead }

    func begin(_ step: String, total: UInt64?) { if step == "restoring" { self.byteCount.withLock { $0 = 0 } } }
    func add(_ count: UInt64) {
      self.byteCount.withLock {
        $0 += count
        self.onRead($0)
      }
    }
  }

  @Test("a restore continues after an unplugged disk and after a wrong option", arguments: [false, true])
  func interrupted(hasDirectory: Bool) async throws {
    let node = try await NodeUnderTest.initialized()
    let (target, key) = (node.scratch.path + "/backups", node.scratch.path + "/root-key.pem")
    let content = [UInt8](repeating: 5, count: 24 << 20)
    var process = try await node.start()
    try await withClient(node.profile) { client in
      _ = try await client.write(content, to: "/file")
      let store = try await BackupStore.openOrCreate(at: LocalBackupLocation(target))
      _ = try await store.withLock { try await store.add(client.cluster) }
    }
    try await process.stop()
    try FileManager.default.moveItem(atPath: node.directory + "/root-key.pem", toPath: key)
    try FileManager.default.removeItem(atPath: node.directory + (hasDirectory ? "/generation-1" : ""))
    func restore(_ meter: Meter, except: [TreePath] = [], acceptsLoss: Bool = false) async throws {
      var choice = ClusterRestoration.CredentialValidityChoices()
      choice.invalidated = except
      var restoration = ClusterRestoration(NodeDirectory(node.directory), rootKey: key, choice: choice)
      (restoration.progress, restoration.skipsDamage) = (meter, acceptsLoss)
      _ = try await restoration.run(from: RestoreSource(path: target))
    }
    let failure = await #expect(throws: NodeError.self) {
      try await restore(Meter { if $0 > 19 << 20 { rename(target, target + ".away") } }, acceptsLoss: !hasDirectory)
    }
    #expect(failure?.description.contains("the copied data stays in") == true)
    rename(target + ".away", target)
    let second = Meter()
    await #expect(throws: NodeError.self) { try await restore(second, except: [TreePath(parsing: "/nobody")]) }
    for command in hasDirectory ? ["run"] : ["run", "init"] {
      let errors = try await Program(
        "btnode", [command, "--dir", node.directory, "--listen", "\(NodeUnderTest.newHost()):7777"]
      ).end().errors
      #expect(errors.contains("is an unfinished restore"))
    }
    // The backup decays, but its data was imported before.
    for name in try FileManager.default.subpathsOfDirectory(atPath: target) {
      if try LocalFile.describe("\(target)/\(name)").size > 8_192 { unlink("\(target)/\(name)") }
    }
    try await restore(Meter(), acceptsLoss: hasDirectory)
    #expect((7 << 20..<11 << 20).contains(second.byteCount.withLock { $0 }))
    process = try await node.start()
    let isEqual = try await withClient(node.profile) { try await $0.readAll("/file").bytes == content }
    #expect(isEqual)
    try await process.stop()
  }

  @Test("commands raise the limit of open files for a large store, or say at once that they cannot")
  func openFiles() async throws {
    let node = try await NodeUnderTest.initialized()
    let store = node.directory + "/generation-1"
    for number in 0..<200 { try Data().write(to: URL(filePath: "\(store)/data/other-\(number)")) }
    func run(_ limit: String, _ command: [String]) async throws -> Program.End {
      let shell = ["-c", "ulimit \(limit) 150 && exec \"$@\"", "sh", try Program.path(of: "btnode")]
      return try await Program("/bin/sh", shell + command + ["--dir", node.directory]).end()
    }
    let salvage = ["restore", "--from", store, "--accept-loss"]
    for command in [["run"], ["discard-store"], salvage] {
      #expect(try await run("-n", command).errors.contains("open files, but the limit is 150; raise the hard limit"))
    }
    #expect(try await run("-Sn", salvage).status == 0)
  }
}
