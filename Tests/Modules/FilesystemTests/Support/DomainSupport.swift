// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Trust

@testable import Filesystem

extension InProcessDomain {
  /// Creates another filesystem service of the same cluster.
  func filesystem(
    _ group: SectorCluster, knownByteCountMax: Int = 64 << 20, wear: KeyUsageLimit = KeyUsageLimit(),
    format1NameCountMax: Int = Filesystem.defaultFormat1NameCountMax
  ) async throws -> Filesystem {
    try await FilesystemParts(
      sectors: group, identity: self.process.credential, keys: self.process.keys, pool: self.pool,
      knownByteCountMax: knownByteCountMax, wear: wear, format1NameCountMax: format1NameCountMax, now: presentTime
    ).core
  }

  func withFilesystem<Result>(_ body: (Filesystem) async throws -> Result) async throws -> Result {
    try await self.withGroup { group in try await body(self.filesystem(group)) }
  }

  /// Runs `body` with a domain that has two independent filesystem services.
  static func withTwoFilesystems(_ body: (InProcessDomain, Filesystem, Filesystem) async throws -> Void) async throws {
    try await Self.with { domain in
      try await domain.withGroup { group in
        try await body(domain, domain.filesystem(group), domain.filesystem(group))
      }
    }
  }

  /// Runs `body` with a new domain and its filesystem service.
  static func withFilesystem(
    sectorSize: Int = 4_096, _ body: (InProcessDomain, Filesystem) async throws -> Void
  ) async throws {
    try await Self.with(sectorSize: sectorSize) { domain in
      try await domain.withFilesystem { try await body(domain, $0) }
    }
  }
}

/// Shorter forms of common operations, performed as the owner of the root directory.
extension Filesystem {
  var asOwner: OperationContext { OperationContext(caller: InProcessDomain.owner) }

  @discardableResult
  func put(
    _ text: String, _ data: [UInt8], mode: UInt32 = 0o644, as request: OperationContext? = nil, mustBeNew: Bool = false,
    takesName: Bool = false, replaced: ExpectedFile? = nil
  ) async throws -> FileInfo {
    var upload = try await self.beginUpload(
      path(text), mode: Mode(truncating: mode), mustBeNew: mustBeNew, takesName: takesName, replaced: replaced,
      request ?? self.asOwner)
    do {
      try await upload.append(data)
      return try await upload.finish(modified: nil)
    } catch {
      await upload.abandon()
      throw error
    }
  }

  func get(_ text: String, as caller: CallerIdentity = InProcessDomain.owner) async throws -> [UInt8] {
    var reader = try await self.openForReading(path(text), for: caller)
    var data: [UInt8] = []
    while data.count < Int(reader.info.size) {
      data += try await reader.read(offset: UInt64(data.count), count: 1 << 20)
    }
    return data
  }

  /// Adds a principal's credential to the tree.
  @discardableResult
  func add(_ principal: TestPrincipal) async throws -> JoinData {
    try await self.addCredential(principal.file.bytes, self.asOwner)
  }

  @discardableResult
  func makeDirectory(_ text: String, mode: UInt32 = 0o755, as request: OperationContext? = nil) async throws -> FileInfo
  {
    try await self.makeDirectory(
      path(text), mode: Mode(truncating: mode), parents: false, request ?? self.asOwner)
  }

  func removeCredential(_ text: String) async throws {
    try await self.remove(path(text), expecting: .credential, self.asOwner)
  }

  func remove(_ text: String) async throws {
    try await self.remove(path(text), expecting: .any, self.asOwner)
  }

  @discardableResult
  func move(_ from: String, to: String) async throws -> FileInfo {
    try await self.rename(path(from), to: path(to), noReplace: false, self.asOwner)
  }

  /// All names of a directory, read in pages of this size.
  func names(_ text: String, pageSize: Int = 1_000) async throws -> [String] {
    var names: [String] = []
    var cursor: [UInt8] = []
    repeat {
      let page = try await self.list(
        path(text), after: cursor, count: pageSize, withInfo: false, for: InProcessDomain.owner)
      names += page.entries.map(\.name.description)
      cursor = page.next
    } while !cursor.isEmpty
    return names
  }
}
