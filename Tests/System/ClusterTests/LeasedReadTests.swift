// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing
import Trust

@Suite("Reading ahead under leases", .needsMake, .timeLimit(.minutes(10)))
struct LeasedReadTests {
  private static let chain = ["a", "a/b", "a/b/c", "a/b/c/d"]
  private static let wide = ["wide", "wide/1", "wide/2", "wide/3"]
  private static let bytes = (0..<400_000).map { UInt8($0 % 251) }

  /// Runs `body` with the owner of `/top`, and a holder of another person.
  private func withHolder(members: Int, _ body: (Client, LeaseHolder) async throws -> Void) async throws {
    try await EmbeddedCluster.with(members) { cluster in
      let guest = try await cluster.addUser("/guest")
      try await cluster.withClient { owner in
        try await owner.makeDirectory("/top")
        for name in Self.chain + Self.wide { try await owner.makeDirectory("/top/\(name)") }
        for (name, mode): (String, FileMode) in [("unreadable", 0o711), ("impassable", 0o744)] {
          try await owner.makeDirectory("/top/\(name)", mode: mode)
          try await owner.makeDirectory("/top/\(name)/inner")
        }
        try await owner.makeSymbolicLink("/top/link", to: "a")
        try await owner.write(Self.bytes, to: "/top/file")
        try await withClient(guest) { client in
          let holder = LeaseHolder(client, at: try TreePath(parsing: "/top"))
          holder.want()
          async let _ = holder.run(for: EmptyLeaseCache())
          try await self.expectListings(Self.chain + Self.wide, holder)
          try await body(owner, holder)
        }
      }
    }
  }

  /// Waits until a single call leases exactly these directories below `/top`. A busy leader gives fewer.
  private func expectListings(
    _ expected: [String], _ holder: LeaseHolder, toward name: String? = nil, directories: Int = .max,
    entries: Int = .max, bytes: Int = .max
  ) async throws {
    try await eventually("one call lists \(expected)") {
      let listings = try await holder.listTree(
        PathAndFileID(TreePath(parsing: "/top")), toward: name.map { try PathComponent($0) },
        limits: TreeListingLimits(directoryCount: directories, entryCount: entries, byteCount: bytes))
      let paths = listings.dropFirst().map { $0.names.map(\.description).joined(separator: "/") }
      try #require(Set(paths).isSubset(of: expected))
      return paths.count == expected.count && listings.allSatisfy { $0.grant?.isUsable == true }
    }
  }

  @Test("A holder that restarts while it has no stream gets leases again")
  func restartWithoutStream() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      try await cluster.withClient { client in
        let holder = LeaseHolder(client, at: .root)
        holder.restart()
        async let _ = holder.run(for: EmptyLeaseCache())
        try await eventually("the holder has a lease") {
          holder.want()
          return try await holder.stat(PathAndFileID(.root), leasesFileItself: true).grant != nil
        }
      }
    }
  }

  @Test("One call leases the open directories of a tree, narrow chains first, within the caller's limits")
  func listings() async throws {
    try await self.withHolder(members: 1) { _, holder in
      try await self.expectListings(Self.chain, holder, toward: "a")
      try await self.expectListings([], holder, toward: "link")
      // The top and both closed directories count, too.
      try await self.expectListings(Self.chain + ["wide"], holder, directories: 8)
      try await self.expectListings([], holder, toward: "wide", entries: 8)
      try await self.expectListings([], holder, bytes: 100)
    }
  }

  @Test("A read of known content gives exactly that content, and only to those who may read it")
  func contents() async throws {
    try await self.withHolder(members: 3) { owner, holder in
      let file = PathAndFileID(try TreePath(parsing: "/top/file"))
      let info = try await owner.stat("/top/file")
      var beforeRestore = info
      beforeRestore.contentToken = "00"
      let read = try await holder.readKnown([
        KnownContent(file, info, count: 3), KnownContent(file, beforeRestore, count: 3),
        KnownContent(file, info, offset: 100, count: 1 << 20), KnownContent(file, info, offset: 1 << 30, count: 1),
      ])
      #expect(read == [[0, 1, 2], nil, Array(Self.bytes[100...]), []])
      var changes = AttributeChanges()
      changes.mode = 0o600
      let closed = try await owner.setAttributes("/top/file", changes)
      #expect(try await holder.readKnown([KnownContent(file, closed, count: 3)]) == [nil])
    }
  }
}
