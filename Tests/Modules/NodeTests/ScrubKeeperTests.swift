// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import Glibc
import Node
import TestSupport
import Testing

@Suite("Scrubbing the store of a single node", .timeLimit(.minutes(15)), .timed)
struct ScrubKeeperTests {
  @Test("The whole store is checked, the result survives a restart, and lost data is named")
  func passes() async throws {
    try await EmbeddedCluster.with { cluster in
      let bytes = (0..<100_000).map { UInt8(truncatingIfNeeded: $0 &* 31) }
      let id = try await cluster.withClient { client in try await client.write(bytes, to: "/file").id }
      let whole = try await self.scrub(cluster)
      #expect(whole.last.number == 1 && whole.last.found == 0 && whole.damages.isEmpty && !whole.hasRunning)
      #expect(whole.last.verifiedBytes > UInt64(bytes.count) && whole.last.endTime >= whole.last.startTime)
      await cluster.stop(0)

      #expect(try self.damageSectors(of: cluster) > 0)
      try await cluster.start(0)
      #expect(try await self.status(cluster).scrub == whole)
      let damaged = try await self.scrub(cluster)
      #expect(damaged.last.number == 2 && damaged.last.found > 0 && damaged.last.healed == 0)
      let places = damaged.damages.filter { $0.file == "\(id)" }
      #expect(!places.isEmpty && places.allSatisfy { $0.part == "sector" && $0.cause == .lost }, "\(damaged)")
      await cluster.stop(0)
      try await cluster.start(0)
      #expect(try await self.status(cluster).scrub.damages.map(\.index) == damaged.damages.map(\.index))
      // The node continues to serve.
      try await cluster.withClient { client in
        let stat = try await client.stat("/file")
        #expect(stat.size == UInt64(bytes.count))
        let error = await #expect(throws: BlocktreeError.self) { _ = try await client.readAll("/file") }
        #expect(error?.code == .dataLoss)
        // Writing the file again repairs it.
        _ = try await client.write(bytes, to: "/file")
        let read = try await client.readAll("/file").bytes
        #expect(read == bytes)
      }
      #expect(try await self.scrub(cluster).damages.allSatisfy { $0.file != "\(id)" })
    }
  }

  @Test("An unfinished pass is abandoned when passes run only on request")
  func abandonedPass() async throws {
    try await EmbeddedCluster.with(settings: ["BLOCKTREE_SCRUB_RATE_BYTES": "0"]) { cluster in
      let whole = try await self.scrub(cluster)
      await cluster.stop(0)
      // Scheduled passes begin long after the start, so pretend that one was interrupted.
      let path = URL(filePath: cluster.directory(0).scrub)
      var record = try #require(try JSONSerialization.jsonObject(with: Data(contentsOf: path)) as? [String: Any])
      record["running"] = record["last"]
      try JSONSerialization.data(withJSONObject: record).write(to: path)
      try await cluster.start(0)
      #expect(try await self.status(cluster).scrub == whole)
    }
  }

  @Test("A damaged index prevents the start and is named, because no other member can replace the store")
  func damagedIndex() async throws {
    let node = try await self.nodeWithDamagedIndex()
    #expect(try await node.run(["run", "--dir", node.directory]).status == 1)
    #expect(node.logText.contains("generation-1 cannot be opened: damaged("), "\(node.logText)")
    #expect(FileManager.default.fileExists(atPath: "\(node.directory)/generation-1/index.sqlite"))
  }

  @Test("A missing index prevents the start, and the error says what to do")
  func missingIndex() async throws {
    let node: NodeUnderTest = try await self.nodeWithDamagedIndex()
    try FileManager.default.removeItem(atPath: "\(node.directory)/generation-1/index.sqlite")
    #expect(try await node.run(["run", "--dir", node.directory]).status == 1)
    #expect(node.logText.contains("btnode restore --dir \(node.directory) --from"), "\(node.logText)")
  }

  @Test("An only member whose store has no header does not wait to join")
  func missingHeader() async throws {
    let node: NodeUnderTest = try await self.nodeWithDamagedIndex()
    try Data(#"{"version": 1, "members": []}"#.utf8).write(to: URL(filePath: NodeDirectory(node.directory).members))
    try FileManager.default.removeItem(atPath: "\(node.directory)/generation-1/store")
    #expect(try await node.run(["run", "--dir", node.directory]).status == 1)
    #expect(node.logText.contains("a part is missing"), "\(node.logText)")
  }

  @Test("The process can be stopped while it asks the other members about its damaged store")
  func stoppedWhileAsking() async throws {
    let node = try await self.nodeWithDamagedIndex()
    // No process listens there.
    let address = "\(NodeUnderTest.newHost()):1"
    let members = ["version": 1, "members": [["path": "/node2", "addresses": [address]]]] as [String: Any]
    try JSONSerialization.data(withJSONObject: members).write(to: URL(filePath: NodeDirectory(node.directory).members))
    let process = try node.launch(["run", "--dir", node.directory])
    try await eventually { node.logText.contains("asking the other members") }
    try await process.stop()
  }

  private func nodeWithDamagedIndex() async throws -> NodeUnderTest {
    let node = try await NodeUnderTest.initialized()
    try await node.start().stop()
    let handle = try FileHandle(forUpdating: URL(filePath: "\(node.directory)/generation-1/index.sqlite"))
    try handle.write(contentsOf: Data(repeating: 0x5a, count: 200))
    try handle.close()
    return node
  }

  @Test("Settings have a range", arguments: ["BLOCKTREE_SCRUB_RATE_BYTES=-1", "BLOCKTREE_SCRUB_INTERVAL_HOURS=0"])
  func settings(_ setting: String) async throws {
    let node = try await NodeUnderTest.initialized()
    let parts = setting.split(separator: "=").map(String.init)
    #expect(throws: NodeError.self) {
      try NodeConfiguration(
        flags: [:], environment: [parts[0]: parts[1]], file: nil, directory: NodeDirectory(node.directory))
    }
  }

  private func status(_ cluster: EmbeddedCluster) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    try await cluster.withClient { client in try await client.cluster.status() }
  }

  private func scrub(_ cluster: EmbeddedCluster) async throws -> Blocktree_V1_ClusterScrub {
    try await cluster.withClient { client in
      let member = try #require(try await client.cluster.status().members.first)
      let number = try await client.cluster.beginScrub(of: member, rate: 1 << 30)
      var scrub = Blocktree_V1_ClusterScrub()
      try await eventually {
        scrub = try await client.cluster.status().scrub
        return scrub.last.number >= number
      }
      return scrub
    }
  }

  /// Flips a bit in half of all sectors, and returns the number of damaged ones.
  private func damageSectors(of cluster: EmbeddedCluster) throws -> Int {
    let directory = "\(cluster.directory(0).path)/generation-1/data"
    var count = 0
    for name in try FileManager.default.contentsOfDirectory(atPath: directory) where name.hasPrefix("sectors") {
      let handle = try FileHandle(forUpdating: URL(filePath: "\(directory)/\(name)"))
      defer { try? handle.close() }
      var offset: UInt64 = 0
      var blocks: [(UInt64, Data)] = []
      while let block = try handle.read(upToCount: 4_096), block.count == 4_096 {
        if block != Data(count: 4_096) { blocks.append((offset, block)) }
        offset += 4_096
      }
      // The last blocks belong to the file. The directories stay intact.
      for (offset, block) in blocks.suffix(12) {
        try handle.seek(toOffset: offset + 33)
        try handle.write(contentsOf: Data([block[block.startIndex + 33] ^ 1]))
        count += 1
      }
    }
    return count
  }
}
