// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import TestSupport
import GRPCCore
import NIOPosix
import Testing
import Transport
import Trust

/// Checks the route of a file's bytes, by the number of bytes that each process reports as sent.
@Suite("The route of a file's bytes", .needsMake, .timeLimit(.minutes(15)))
struct AccessCasesTests {
  /// The bytes that each process has sent so far, by member.
  private struct Sent {
    var plain: [Int: Double] = [:]
    var sealed: [Int: Double] = [:]

    static func now(_ cluster: DaemonCluster, _ members: [Int]) async throws -> Sent {
      var sent = Sent()
      for member in members {
        sent.plain[member] = try await cluster.metric("blocktree_plain_bytes_sent_total", of: member)
        sent.sealed[member] = try await cluster.metric("blocktree_sealed_bytes_sent_total", of: member)
      }
      return sent
    }

    func since(_ former: Sent) -> Sent {
      Sent(
        plain: self.plain.merging(former.plain) { $0 - $1 }, sealed: self.sealed.merging(former.sealed) { $0 - $1 })
    }
  }

  /// A domain with a process in the root directory (0), one in `/site` (1), and one that stores `/vault` without its
  /// key (2).
  private struct Scene {
    let cluster: DaemonCluster
    let ann: Profile
    let bob: Profile
    let members = [0, 1, 2]

    /// The bytes that processes send while `body` runs.
    func sent(_ body: () async throws -> Void) async throws -> Sent {
      let before = try await Sent.now(self.cluster, self.members)
      try await body()
      // Processes count bytes before they send them, so all of them are counted by now.
      return try await Sent.now(self.cluster, self.members).since(before)
    }

    func sent(reading path: String, by client: Client) async throws -> Sent {
      try await self.sent {
        let bytes = try await client.readAll(path).bytes
        #expect(bytes == AccessCasesTests.bytes)
      }
    }
  }

  private static let marker = "the-plain-text-that-must-not-be-there\n"
  fileprivate static let bytes = Array(String(repeating: Self.marker, count: (1 << 20) / Self.marker.utf8.count).utf8)
  private static var byteCount: Double { Double(Self.bytes.count) }
  /// The bytes to allow for directories and records, which are read, too. A file is much larger.
  private static let besides: Double = 131_072

  private static func withScene(_ body: (Scene) async throws -> Void) async throws {
    try await DaemonCluster.with(1, metrics: true) { cluster in
      let ann = try await cluster.addUser("/ann")
      let bob = try await cluster.addUser("/bob")
      try await cluster.withClient { client in
        for name in ["/site", "/vault"] { try await client.makeDirectory(name) }
      }
      try await cluster.add(1, to: "/site")
      try await cluster.add(1, to: "/vault", services: "sector")
      try await body(Scene(cluster: cluster, ann: ann, bob: bob))
    }
  }

  @Test("a read takes the route that the caller's rights allow, and no other process sends plain text")
  func cases() async throws {
    try await Self.withScene { scene in
      let cluster = scene.cluster
      try await cluster.withClient { client in
        for name in ["/site/file", "/vault/file"] { try await client.write(Self.bytes, to: name) }
        try await client.makeDirectory("/vault/for-ann", mode: 0o700)
        try await client.write(Self.bytes, to: "/vault/for-ann/file")
        try await client.grant("/vault/for-ann", to: "/ann", permission: 5, withKey: true)
        try await client.makeDirectory("/vault/closed", mode: 0o700)
        try await client.write(Self.bytes, to: "/vault/closed/file")
        try await client.grant("/vault/closed/file", to: "/bob", permission: 4)
      }
      try await Self.ownCluster(scene)
      try await Self.onlyStored(scene)
      try await Self.readcap(scene)
      try await Self.permission(scene)
      try await Self.anonymous(scene)
      try Self.expectNoPlainText(on: 2, of: cluster)
    }
  }

  /// A process that stores the file and has its key serves it alone.
  private static func ownCluster(_ scene: Scene) async throws {
    try await scene.cluster.withClient { client in
      let sent = try await scene.sent(reading: "/site/file", by: client)
      #expect(sent.plain == [0: 0, 1: Self.byteCount, 2: 0])
      for member in scene.members { #expect(sent.sealed[member] ?? 0 < Self.besides, "\(member): \(sent)") }
    }
  }

  /// A process above, which has the key, reads sealed sectors from the process that stores them, and opens them.
  private static func onlyStored(_ scene: Scene) async throws {
    try await scene.cluster.withClient { client in
      let sent = try await scene.sent(reading: "/vault/file", by: client)
      #expect(sent.plain == [0: Self.byteCount, 1: 0, 2: 0])
      #expect(sent.sealed[2] ?? 0 >= Self.byteCount && sent.sealed[1] ?? 0 < Self.besides, "\(sent)")
    }
    // No other route exists: a process that only stores has no filesystem service.
    let error = await #expect(throws: RPCError.self) {
      let profile = try Profile(contentsOf: scene.cluster.profileDirectory)
      let identity = profile.caller.map { TransportSecurity.Identity(chain: $0.credential.chain, key: $0.keys.signing) }
      let security = try TransportSecurity(root: profile.root, identity: identity)
      try await Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
        .withConnection(to: scene.cluster.networkAddress(of: 2)) { connection in
          var request = Blocktree_V1_StatRequest()
          request.path = "/vault"
          _ = try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).stat(request)
        }
    }
    #expect(error?.code == .unimplemented, "\(String(describing: error))")
  }

  /// A client that has the key by a readcap opens the sectors itself, and no process does.
  private static func readcap(_ scene: Scene) async throws {
    try await withClient(scene.ann) { client in
      let sent = try await scene.sent {
        var bytes: [UInt8] = []
        for try await part in try await client.openSealed("/vault/for-ann/file").read() { bytes += part }
        #expect(bytes == Self.bytes)
      }
      #expect(sent.plain == [0: 0, 1: 0, 2: 0])
      #expect(sent.sealed[2] ?? 0 >= Self.byteCount, "\(sent)")
      #expect(sent.sealed[0] ?? 0 < Self.besides && sent.sealed[1] ?? 0 < Self.besides, "\(sent)")
    }
    try await withClient(scene.bob) { client in
      _ = await #expect(throws: BlocktreeError.self) { _ = try await client.openSealed("/vault/for-ann/file") }
    }
  }

  /// A client that only has permission asks a filesystem service, even if it may not enter a directory above the file.
  private static func permission(_ scene: Scene) async throws {
    try await withClient(scene.bob) { client in
      for name in ["/vault/file", "/vault/closed/file"] {
        let sent = try await scene.sent(reading: name, by: client)
        #expect(sent.plain == [0: Self.byteCount, 1: 0, 2: 0])
        #expect(sent.sealed[2] ?? 0 >= Self.byteCount, "\(sent)")
      }
      let error = await #expect(throws: BlocktreeError.self) { try await client.listPage("/vault/closed") }
      #expect(error?.code == .permissionDenied)
    }
  }

  /// An anonymous client asks a filesystem service, too. All directories above the file must be open to others.
  private static func anonymous(_ scene: Scene) async throws {
    try await withClient(scene.cluster.profile.anonymous) { client in
      let sent = try await scene.sent(reading: "/vault/file", by: client)
      #expect(sent.plain == [0: Self.byteCount, 1: 0, 2: 0])
      // Open the file itself to others. Its directory stays closed.
      try await scene.cluster.btrpc("chmod", "0644", "/vault/closed/file")
      for name in ["/vault/closed/file", "/vault/for-ann/file"] {
        let error = await #expect(throws: BlocktreeError.self) { try await client.readAll(name) }
        #expect(error?.code == .permissionDenied, "\(name): \(String(describing: error))")
      }
      let refusal = await #expect(throws: BlocktreeError.self) { try await client.write([1], to: "/vault/file") }
      #expect(refusal?.code == .permissionDenied)
      let own = try await scene.sent(reading: "/site/file", by: client)
      #expect(own.plain == [0: 0, 1: Self.byteCount, 2: 0])
    }
  }

  // MARK: Files and memory of a process

  /// Searches all files and the writable memory of a process for the plain text, and expects none.
  private static func expectNoPlainText(on member: Int, of cluster: DaemonCluster) throws {
    let marker = Data(Self.marker.utf8)
    let directory = cluster.directory(member)
    var byteCount = 0
    for name in try FileManager.default.subpathsOfDirectory(atPath: directory) {
      guard let data = FileManager.default.contents(atPath: "\(directory)/\(name)") else { continue }
      byteCount += data.count
      #expect(data.find(marker) == nil, "\(name)")
    }
    #expect(byteCount > 3 * Self.bytes.count)
    let pid = try #require(cluster.pid(of: member))
    guard let memory = FileHandle(forReadingAtPath: "/proc/\(pid)/mem"),
      let maps = try? String(contentsOfFile: "/proc/\(pid)/maps", encoding: .utf8)
    else {
      print("The memory of a process cannot be looked at here.")
      return
    }
    for line in maps.split(separator: "\n") {
      let fields = line.split(separator: " ")
      guard fields.count > 1, fields[1].hasPrefix("rw") else { continue }
      let ends = fields[0].split(separator: "-").compactMap { UInt64($0, radix: 16) }
      guard ends.count == 2, ends[1] - ends[0] < 1 << 30, (try? memory.seek(toOffset: ends[0])) != nil,
        let data = try? memory.read(upToCount: Int(ends[1] - ends[0]))
      else { continue }
      #expect(data.find(marker) == nil, "\(line)")
    }
  }
}
