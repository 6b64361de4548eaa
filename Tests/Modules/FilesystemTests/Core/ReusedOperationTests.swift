// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("An operation id stands for one request")
struct ReusedOperationTests {
  private static let reused = FilesystemError.sector(.operationReused)

  private static func write(_ mode: String, _ fields: String, data: String) -> String {
    "write { header { write_mode: WRITE_MODE_\(mode) \(fields) ID } data: '\(data)' }"
  }

  @Test(
    "A retry succeeds at another service, and a request that differs in one value is refused",
    arguments: [
      "make_directory { path: '/new#' ID }", "make_symbolic_link { path: '/new' target: '#' ID }",
      "make_link { existing: '/#' path: '/new' ID }", "rename { from: '/#' to: '/new' ID }",
      "rename { from: '/1' to: '/new#' ID }", "remove { path: '/#' ID }", "truncate { path: '/1' size: # ID }",
      "set_attributes { path: '/1' modified_ns: # ID }", "open_file { path: '/new#' writes: true creates: true ID }",
      "change_extended_attribute { path: '/1' change: 1 attribute { name: 'user.a' value: '#' } ID }",
      write("CREATE", "path: '/new#'", data: "a"), write("REPLACE", "path: '/1'", data: "#"),
      write("APPEND", "path: '/1'", data: "#"), write("APPEND", "path: '/new'", data: "#"),
      write("AT_OFFSET", "path: '/1' offset: #", data: "a"),
    ])
  func oneValue(request: String) async throws {
    try await RequestSender.with { _, one, other in
      for name in ["/1", "/2"] { try await one.filesystem.put(name, [1, 2, 3]) }
      try await one.send(request.replacing("#", with: "1"))
      let names = try await one.filesystem.names("/")
      await #expect(throws: Self.reused) { try await other.send(request.replacing("#", with: "2")) }
      try await other.send(request.replacing("#", with: "1"))
      #expect(try await one.filesystem.names("/") == names)
    }
  }

  @Test("Of concurrent requests with one id, only the stored one succeeds")
  func concurrent() async throws {
    try await RequestSender.with { _, one, other in
      try await one.filesystem.makeDirectory("/d")
      let succeeded = await withTaskGroup(of: [String].self) { group in
        for number in 0..<8 {
          let request = Self.write("REPLACE", "path: '/d/\(number)'", data: "a")
          group.addTask { (try? await (number < 4 ? one : other).send(request)) == nil ? [] : ["\(number)"] }
        }
        return await group.reduce([], +)
      }
      #expect(succeeded.count == 1)
      #expect(try await one.filesystem.names("/d") == succeeded)
    }
  }

  @Test("A retried upload may have other messages and hints, but not other data")
  func upload() async throws {
    try await RequestSender.with { _, one, other in
      let header = "path: '/f' write_mode: WRITE_MODE_COPY ID"
      try await one.stream(["header { \(header) is_first_attempt: true }", "data: 'abc' zeros: 9 total_byte_count: 12"])
      try await other.stream([
        "header { \(header) announced_byte_count: 3 ends_explicitly: true } data: 'a'", "data: 'bc' zeros: 4",
        "zeros: 5 total_byte_count: 12",
      ])
      try await other.send("write { header { \(header) } data: 'abc' zeros: 9 }")
      for rest in [
        ["data: 'abd' zeros: 9 total_byte_count: 12"], ["data: 'abc' total_byte_count: 3"],
        ["zeros: 9", "data: 'abc' total_byte_count: 12"],
      ] {
        await #expect(throws: Self.reused) { try await other.stream(["header { \(header) }"] + rest) }
      }
    }
  }

  @Test("A retry may use another opening of the same file, but not one of another file")
  func openings() async throws {
    try await RequestSender.with { _, one, other in
      for name in ["/1", "/2"] { try await one.filesystem.put(name, []) }
      let first = try await one.process.open("/1")
      try await one.send(Self.write("APPEND", "open_file: '\(first)' attributes { mode: 384 }", data: "a"))
      let (same, different) = try await (other.process.open("/1"), other.process.open("/2"))
      try await other.stream([
        "header { write_mode: WRITE_MODE_APPEND open_file: '\(same)' step_byte_count: 1 ID }", "data: 'a'",
      ])
      await #expect(throws: Self.reused) {
        try await other.send(Self.write("APPEND", "open_file: '\(different)'", data: "a"))
      }
      #expect(try await one.filesystem.get("/1") == Array("a".utf8))
    }
  }

  @Test("A digest has the key that protects its names, and is checked after new keys", arguments: ["/", "/closed"])
  func keys(directory: String) async throws {
    try await RequestSender.with { domain, one, other in
      let (filesystem, node) = (one.filesystem, domain.process.credential.path)
      let closed = try await filesystem.makeDirectory("/closed").fileID
      _ = try await filesystem.grantPermission(
        path("/closed"), to: .principal(node), .read, withKey: true, filesystem.asOwner)
      _ = try await filesystem.cutOff(path("/closed"), true, filesystem.asOwner)
      let below = directory == "/" ? "/below" : "/closed/below"
      try await filesystem.makeDirectory(below)
      try await one.send("make_directory { path: '\(below)/1' ID }")
      let bytes = try await filesystem.sectors.result(of: .init(session: one.session, sequence: 1), by: path("/owner"))
      let digest = StoredResult(bytes: try #require(bytes)).requestDigest
      #expect(OperationResults.decode(digest.prefix(16)) == (directory == "/" ? .rootDirectory : closed))
      for _ in 1...2 { _ = try await filesystem.rekey(path(directory), filesystem.asOwner) }
      try await other.send("make_directory { path: '\(below)/1' ID }")
      await #expect(throws: Self.reused) { try await other.send("make_directory { path: '\(below)/2' ID }") }
    }
  }

  @Test("A result that was stored without a digest still answers its retry")
  func withoutDigest() async throws {
    try await RequestSender.with { _, one, other in
      var request = one.filesystem.asOwner
      request.operation = OperationID(session: one.session, sequence: 1)
      _ = try await one.filesystem.makeDirectory(path("/1"), mode: Mode(truncating: 0o755), parents: false, request)
      let bytes = try await one.filesystem.sectors.result(of: try #require(request.operation), by: path("/owner"))
      #expect(StoredResult(bytes: try #require(bytes)).requestDigest.isEmpty)
      try await other.send("make_directory { path: '/1' ID }")
      try await other.send("make_directory { path: '/2' ID }", id: 2)
      await #expect(throws: Self.reused) { try await one.send("remove { path: '/2' ID }", id: 2) }
    }
  }

  @Test("The checksum depends on each byte, and not on the size of messages", arguments: [1, 1_000, 4_096, 5_000])
  func checksum(messageSize: Int) {
    func sum(_ bytes: [UInt8], _ size: Int) -> [UInt8] {
      var checksum = ContentChecksum()
      for start in stride(from: 0, to: bytes.count, by: size) {
        bytes[start...].prefix(size).withUnsafeBytes { checksum.append($0, zeros: 0) }
      }
      return checksum.bytes
    }
    let bytes = (0..<12_300).map { UInt8($0 % 251) }
    #expect(sum(bytes, messageSize) == sum(bytes, bytes.count))
    for index in [0, 4_095, 4_096, 12_299] {
      var changed = bytes
      changed[index] ^= 1
      #expect(sum(changed, messageSize) != sum(bytes, messageSize))
    }
  }
}
