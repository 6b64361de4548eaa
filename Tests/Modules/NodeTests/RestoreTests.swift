// SPDX-License-Identifier: Apache-2.0

import Backups
import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import SwiftProtobuf
import TestSupport
import Testing
import Transport
import Trust

@testable import Node
@testable import SectorStore

@Suite("Restores, and backups of a damaged only member")
struct RestoreTests {
  private static func backUp(_ node: NodeUnderTest, to folder: String) async throws -> BackupSummary {
    try await withClient(node.profile) { client in
      let store = try await BackupStore.openOrCreate(at: LocalBackupLocation(folder))
      return try await store.withLock { try await store.add(client.cluster, suspects: [], progress: nil).summary }
    }
  }

  @Test("a backup names the files whose rows are missing, and no file with holes")
  func missingRows() async throws {
    let node = try await NodeUnderTest.initialized()
    var process = try await node.start()
    let inodes = try await withClient(node.profile) { client in
      var inodes: [UInt64] = []
      for (name, size) in [
        ("small", 9_000), ("large", 600_000), ("gone", 9_000), ("holes", 600_000), ("whole", 600_000),
      ] {
        inodes.append(try await client.write([UInt8](repeating: 1, count: size), to: "/\(name)").id.inode)
      }
      // After this, the record no longer knows the number of holes.
      for size: UInt64 in [5_000_000, 2_000_000] { _ = try await client.truncate("/holes", to: size) }
      return inodes
    }
    let target = node.scratch.path + "/backups"
    #expect(try await Self.backUp(node, to: target).damagedFiles.isEmpty)
    try await process.stop()
    let index = try SQLiteIndex(path: node.directory + "/generation-1/index.sqlite")
    var layer = ChangeLayer()
    (layer.lastIndex, layer.lastTerm) = try index.lastApplied()
    layer.put(.empty, key: BlockGroupKey(inode: inodes[0], level: 0, group: 0))
    layer.put(.empty, key: BlockGroupKey(inode: inodes[1], level: 0, group: 1))
    layer.put(.removed, inode: inodes[2])
    try index.write(layer)
    index.close()
    try FileManager.default.removeItem(atPath: node.directory + "/generation-1/closing-state")
    process = try await node.start()
    #expect(try await Self.backUp(node, to: target).damagedFiles.map(\.inode) == inodes.prefix(3).sorted())
    try await process.stop()
    // Later backups must not count as complete, or pruning would delete the only one with these files.
    var restoration = ClusterRestoration(NodeDirectory(node.directory))
    restoration.setsStoreAside = true
    _ = try await restoration.run(from: RestoreSource(path: target))
    process = try await node.start()
    let later = try await Self.backUp(node, to: target)
    #expect(later.damagedFiles.map(\.inode) == inodes.prefix(2).sorted() && later.omittedDamagedFileCount == 1)
    try await process.stop()
  }

  @Test("a restored directory takes the newest backup of a target again, and keeps its store when told to")
  func again() async throws {
    let node = try await NodeUnderTest.initialized()
    let (target, key) = (node.scratch.path + "/backups", node.scratch.path + "/root-key.pem")
    var process = try await node.start()
    for byte: UInt8 in [1, 2] {
      try await withClient(node.profile) { _ = try await $0.write([byte], to: "/file") }
      _ = try await Self.backUp(node, to: target)
    }
    try await process.stop()
    try FileManager.default.moveItem(atPath: node.directory + "/root-key.pem", toPath: key)
    try FileManager.default.removeItem(atPath: node.directory)
    // A store has this name, too.
    try Data().write(to: URL(filePath: target + "/log"))
    var restoration = ClusterRestoration(NodeDirectory(node.directory), rootKey: key)
    _ = try await restoration.run(from: RestoreSource(path: target))
    await #expect(throws: NodeError.self) { try await restoration.run(from: RestoreSource(path: target)) }
    restoration.setsStoreAside = true
    for damagesCredential in [false, true] {
      if damagesCredential {
        try Data().write(to: URL(filePath: node.directory + "/credential"))
        var settings = ClusterRestoration.RecreatedProcessSettings()
        settings.ownerProfile = node.directory + "/profile"
        settings.listen = try ListenAddress(parsing: "127.0.0.1:0")
        restoration = ClusterRestoration(NodeDirectory(node.directory), rootKey: key, place: settings)
        restoration.setsStoreAside = true
      }
      let result = try await restoration.run(from: RestoreSource(path: target))
      #expect(result.warnings.joined().contains("--listen") == damagesCredential)
      // A named profile keeps working, although the backup has older keys.
      #expect((result.recreatedOwner == nil) == damagesCredential)
      #expect(result.storeSetAside.map { SectorStore.exists(at: $0) } == true && result.recreatedProcess != nil)
      process = try await node.start()
      #expect(try await withClient(node.profile) { try await $0.readAll("/file").bytes } == [2])
      try await process.stop()
      var undoing = ClusterRestoration(NodeDirectory(node.directory))
      (undoing.skipsDamage, undoing.setsStoreAside) = (true, true)
      let former = RestoreSource.store(try #require(result.storeSetAside))
      let refusal = await #expect(throws: NodeError.self) { try await undoing.run(from: former) }
      #expect(refusal?.description.contains("older than the last recovery or restore") == true)
    }
    try FileManager.default.removeItem(atPath: node.directory + "/key.pem")
    let failure = await #expect(throws: NodeError.self) { try await restoration.run(from: RestoreSource(path: target)) }
    #expect(failure?.description.contains("restore into an empty directory") == true)
  }

  @Test("a backup from the future is skipped only if it has no later changes")
  func wrongClock() throws {
    func backup(time: Int64, index: UInt64) throws -> (id: String, summary: BackupSummary) {
      var header = Blocktree_V1_BackupHeader()
      (header.domain, header.timeNs, header.index) = (Data(repeating: 1, count: 32), time, index)
      let summary: BackupSummary? = BackupSummary(header, Blocktree_V1_BackupTrailer())
      return ("\(time)", try #require(summary))
    }
    let wasAhead = try [backup(time: 9, index: 5), backup(time: 1, index: 5)]
    let isBehind = try [backup(time: 9, index: 6), backup(time: 1, index: 5)]
    #expect(try RestoreSource.newest(of: wasAhead) == "1")
    #expect(throws: NodeError.self) { try RestoreSource.newest(of: isBehind) }
  }

  @Test("a source that is not a regular file is not read in advance")
  func stream() async throws {
    let generation = try await RestoreSource.backup("/dev/null").generation()
    #expect(generation == nil)
  }

  @Test("an only member that still answers is named, and prevents a salvage")
  func answeringMember() async throws {
    let node = try await NodeUnderTest.initialized()
    let (target, copy) = (node.scratch.path + "/backups", node.scratch.path + "/copy")
    try await node.start().stop()
    _ = try await Program("/bin/cp", ["-a", "--sparse=always", node.directory + "/generation-1", copy]).end()
    let process = try await node.start()
    _ = try await Self.backUp(node, to: target)
    var restoration = ClusterRestoration(
      NodeDirectory(node.scratch.path + "/a/b"), rootKey: node.directory + "/root-key.pem")
    restoration.skipsDamage = true
    let refusal = await #expect(throws: NodeError.self) { try await restoration.run(from: RestoreSource(path: copy)) }
    #expect(refusal?.description.hasPrefix("/node1 still answers") == true)
    #expect(
      try await restoration.run(from: RestoreSource(path: target)).answeringMembers.map(\.description) == ["/node1"])
    try await process.stop()
    await #expect(throws: NodeError.self) { try await Rejoining.prepare(NodeDirectory(node.directory)) }
  }

  @Test("a member that joined after the backup prevents the restore", arguments: ["later backup", "profile"])
  func laterMember(knownFrom source: String) async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      let (target, key) = (scratch.path + "/backups", NodeUnderTest.rootKey(beside: cluster.directory(0).path))
      func backUp() async throws -> String {
        try await withClient(cluster.profile(startingFrom: 0)) { client in
          let store = try await BackupStore.openOrCreate(at: LocalBackupLocation(target))
          return try await store.withLock { try await store.add(client.cluster, suspects: [], progress: nil).id }
        }
      }
      let first = try await backUp()
      try await cluster.add()
      try await cluster.settle()
      var restoration = ClusterRestoration(NodeDirectory(scratch.path + "/new"), rootKey: key)
      if source == "profile" {
        let address = try #require(try cluster.profile(startingFrom: 1).startingPoints.first).address
        let remembered = #"{"origin": [], "silent": {}, "members": [{"path": "/node2", "address": "\#(address)"}]}"#
        try Data(remembered.utf8).write(to: URL(filePath: cluster.profileDirectory + "/members.json"))
        restoration.defaultProfile = cluster.profileDirectory
      } else {
        _ = try await backUp()
      }
      await cluster.stop(0)
      let backup = RestoreSource.backup("\(target)/\(first).backup")
      let refusal = await #expect(throws: NodeError.self) { try await restoration.run(from: backup) }
      #expect(refusal?.description.hasPrefix("/node2 still answers") == true)
    }
  }

  @Test("a salvage needs the root key while another member is off")
  func stoppedMember() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.add()
      try await cluster.settle()
      for member in [1, 0] { await cluster.stop(member) }
      var restoration = ClusterRestoration(cluster.directory(0))
      restoration.skipsDamage = true
      let store = RestoreSource.store(cluster.directory(0).path + "/generation-1")
      let refusal = await #expect(throws: NodeError.self) { try await restoration.run(from: store) }
      #expect(refusal?.description.hasPrefix("/node2 is a member, too") == true)
    }
  }

  @Test("chosen addresses stay, and a node that detected its address does so again")
  func addresses() async throws {
    let node = try await NodeUnderTest.initialized()
    let credential = try CredentialFile(
      bytes: Array(try Data(contentsOf: URL(filePath: node.directory + "/credential"))))
    func choose(_ listen: String, _ advertise: [String]) throws -> StoredNodeState {
      try RestoredAddresses.choose(
        .init(), in: NodeDirectory(node.scratch.path + "/new"),
        .with { ($0.listen, $0.advertise) = (listen, advertise) },
        credential
      ).storedState
    }
    let (detected, named) = (try choose("0.0.0.0:7001", []), try choose("0.0.0.0:7001", ["a.test:1", "b.test:2"]))
    #expect(detected.listen == "0.0.0.0:7001" && detected.detectedAddress != nil)
    #expect(named.listen == "0.0.0.0:7001" && named.advertise == ["a.test:1", "b.test:2"] && named.detection == nil)
    #expect(try choose("127.0.0.1:7001", ["127.0.0.1:7001"]).advertise == ["127.0.0.1:7001"])
    let moved = try choose("192.0.2.1:7001", ["192.0.2.1:7001"])
    #expect(moved.listen == "0.0.0.0:7001" && moved.detectedAddress != nil)
  }
}
