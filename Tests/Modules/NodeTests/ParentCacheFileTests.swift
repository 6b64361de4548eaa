// SPDX-License-Identifier: Apache-2.0

import Filesystem
import Foundation
import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Node

@Suite("The cache file of the directories above")
struct ParentCacheFileTests {
  private static func file() async throws -> ParentCacheFile {
    let cluster = try await VolumeCluster()
    let record = Mutex<InodeRecord?>(nil)
    try await cluster.withVolume(faults: VolumeFaults()) { volume in
      let inode = try await cluster.makeFile()
      let found = try await volume.record(inode.fileID)
      record.withLock { $0 = found }
    }
    let content = PersistedAncestors.SealedHomeContent(
      nodes: [TreeNodePosition(level: 1, index: 0): [UInt8](repeating: 1, count: TreeShape.nodeByteCount)],
      sectors: [0: [UInt8](repeating: 2, count: 4_096), 7: [UInt8](repeating: 3, count: 4_096)])
    return ParentCacheFile(
      copies: PersistedAncestors(
        records: [try #require(record.withLock { $0 })], content: content,
        links: [InodeNumber(5): 3, InodeNumber(6): 1]),
      chains: [cluster.node.credential.chain])
  }

  @Test("Reading a written file returns the same contents")
  func roundTrip() async throws {
    let scratch = try Scratch()
    let path = "\(scratch.path)/above"
    #expect(try ParentCacheFile.read(path) == nil)
    var file = try await Self.file()
    #expect(try file.writeUnlessTooLarge(path))
    #expect(try ParentCacheFile.read(path) == file)
    let mode = try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
    #expect(mode == 0o600)
    file.copies.homeContent = nil
    file.copies.homeEntryLinkVersions = [:]
    #expect(try file.writeUnlessTooLarge(path))
    #expect(try ParentCacheFile.read(path) == file)
  }

  @Test("A truncated file or one with any changed byte is refused")
  func damaged() async throws {
    let bytes = try #require(try await Self.file().bytes)
    for index in stride(from: 0, to: bytes.count, by: 97) {
      var damaged = bytes
      damaged[index] ^= 0x10
      #expect(throws: NodeError.self, "\(index)") { try ParentCacheFile(damaged, from: "above") }
    }
    for count in [0, 1, 17, 48, bytes.count - 1] {
      #expect(throws: NodeError.self, "\(count)") { try ParentCacheFile(Array(bytes.prefix(count)), from: "above") }
    }
  }

  @Test("Counts beyond the end of the file are refused")
  func counts() async throws {
    // The first number after the heading is the count of records.
    let heading = Array("blocktree above\n".utf8) + [1]
    for count in [UInt32.max, 1, 2_048] {
      let body = heading + withUnsafeBytes(of: count.bigEndian) { Array($0) }
      #expect(throws: NodeError.self) { try ParentCacheFile(body + Digest32(sha256: body).bytes, from: "above") }
    }
  }

  @Test("Contents that are too large are not stored")
  func tooLarge() async throws {
    let scratch = try Scratch()
    let path = "\(scratch.path)/above"
    var file = try await Self.file()
    #expect(try file.writeUnlessTooLarge(path))
    file.copies.homeContent?.sectors[9] = [UInt8](repeating: 0, count: ParentCacheFile.byteCountMax)
    #expect(try !file.writeUnlessTooLarge(path))
    #expect(try ParentCacheFile.read(path) == nil)
  }
}

@Suite("A cluster that does not answer")
struct ClusterTimeoutCircuitBreakerTests {
  @Test("After a while, only one caller at a time tries a silent cluster, until it answers")
  func silence() throws {
    let silence = ClusterTimeoutCircuitBreaker()
    let start = ContinuousClock.now
    func begin(_ seconds: Int) -> ClusterTimeoutCircuitBreaker.Call? { silence.beginCall(start + .seconds(seconds)) }
    // Calls that begin before the silence is known wait for their timeout.
    let first = try #require(begin(0))
    let second = try #require(begin(1))
    silence.end(first, hasAnswered: false, waited: .seconds(5), start + .seconds(5))
    #expect(begin(5) == nil)
    silence.end(second, hasAnswered: false, waited: .seconds(5), start + .seconds(6))
    #expect(begin(8) == nil)
    let probe = try #require(begin(9))
    #expect(begin(9) == nil)
    silence.end(probe, hasAnswered: false, waited: .zero, start + .seconds(9))
    #expect(begin(11) == nil)
    let last = try #require(begin(12))
    silence.end(last, hasAnswered: true, waited: .zero, start + .seconds(13))
    #expect(begin(13) != nil && begin(13) != nil)
  }

  @Test("All callers try a cluster that fails at once")
  func quick() throws {
    let silence = ClusterTimeoutCircuitBreaker()
    let call = try #require(silence.beginCall())
    silence.end(call, hasAnswered: false, waited: .milliseconds(100))
    #expect(silence.beginCall() != nil && silence.beginCall() != nil)
  }

  @Test("A cluster with a live process does not count as silent, however long calls take")
  func lives() throws {
    let silence = ClusterTimeoutCircuitBreaker()
    let start = ContinuousClock.now
    let call = try #require(silence.beginCall(start))
    silence.recordResponse(start + .seconds(2))
    silence.end(call, hasAnswered: false, waited: .seconds(2), start + .seconds(9))
    #expect(silence.beginCall(start + .seconds(9)) != nil)
  }

  @Test("If the trying caller is cancelled, the next one tries")
  func cancelled() throws {
    let silence = ClusterTimeoutCircuitBreaker()
    let start = ContinuousClock.now
    let call = try #require(silence.beginCall(start))
    silence.end(call, hasAnswered: false, waited: .seconds(2), start + .seconds(2))
    let probe = try #require(silence.beginCall(start + .seconds(6)))
    #expect(silence.beginCall(start + .seconds(6)) == nil)
    silence.end(probe, hasAnswered: nil, waited: .zero, start + .seconds(7))
    #expect(silence.beginCall(start + .seconds(7)) != nil)
  }
}
