// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import EmbeddedClusters
import TestSupport
import Testing

extension EverydayWork {
  private static let quota: UInt64 = 1 << 20

  /// Deletes the folder's files and trash, and limits the folder while `body` runs.
  private func withQuota(_ body: () async throws -> Void) async throws {
    for entry in try await self.ann.listPage(self.folder.path).entries where entry.type == .file {
      try await self.ann.removeWithVersions(self.path(entry.name))
    }
    while let item = try await self.ann.trash(of: self.folder.path).first {
      try await self.ann.removeWithVersions(self.path(item.name))
    }
    let store = try await self.owner.cluster(serving: self.folder.topology.storingDirectory)
    try await store.setSpaceLimit(below: self.folder.path, to: Self.quota)
    do {
      try await eventually("the quota applies") { try await store.spaceLimits().map(\.isCounting) == [false] }
      try await body()
    } catch {
      try await store.setSpaceLimit(below: self.folder.path, to: nil)
      throw error
    }
    try await store.setSpaceLimit(below: self.folder.path, to: nil)
  }

  @discardableResult
  private func fill(_ name: String, kibibytes: Int, with byte: UInt8 = 1) async throws -> FileInfo {
    try await self.ann.write([UInt8](repeating: byte, count: kibibytes << 10), to: self.path(name))
  }

  /// `df` and mounts learn the quota and its use from the cluster that stores the files.
  func quotaInFreeSpace() async throws {
    try await self.withQuota {
      let file = try await self.fill("counted", kibibytes: 300)
      for path in [self.folder.path, self.path("counted")] {
        let status = try await self.ann.statFilesystem(path)
        #expect(status.generation == file.id.generation, "\(path)")
        #expect(status.limits.map(\.byteCountMax) == [Self.quota], "\(path)")
        #expect((600 << 10...724 << 10).contains(status.availableByteCount), "\(path): \(status)")
      }
    }
  }

  /// `btrpc quota list --path`
  func quotaList() async throws {
    try await self.withQuota {
      let limits = try await self.owner.cluster(serving: self.folder.path).spaceLimits()
      guard !limits.isEmpty else { throw TestError("the folder's cluster lists no quota") }
      #expect(limits.map(\.scope) == [.directory(self.folder.path)])
    }
  }

  func quotaRefuses() async throws {
    try await self.withQuota {
      try await self.put("old", "refused")
      let error = await #expect(throws: BlocktreeError.self) { try await self.fill("refused", kibibytes: 1_500) }
      #expect(error?.exceededSpaceLimit == .directory(self.folder.path), "\(String(describing: error))")
      #expect(try await self.text("refused") == "old")
    }
  }

  /// Previous versions never block a save.
  func savesAtQuota() async throws {
    try await self.withQuota {
      for round in UInt8(1)...6 { try await self.fill("sheet", kibibytes: 300, with: round) }
      #expect(try await self.ann.readBytes(self.path("sheet"), count: 1).bytes == [6])
    }
  }

  /// `btrpc put -r` and WebDAV ask whether a write fits, and the answer counts the trash.
  func quotaAnswersQuestions() async throws {
    try await self.withQuota {
      try await self.fill("live", kibibytes: 300)
      try await self.fill("asked", kibibytes: 600)
      try #require(try await self.ann.discard(self.path("asked")) != nil)
      try await Self.with(self.folder) { work in
        try await work.ann.requireSpace(for: 600 << 10, in: self.folder.path)
        let error = await #expect(throws: BlocktreeError.self) {
          try await work.ann.requireSpace(for: 800 << 10, in: self.folder.path)
        }
        #expect(error?.exceededSpaceLimit == .directory(self.folder.path), "\(String(describing: error))")
        #expect((600 << 10...724 << 10).contains(try await work.ann.usableSpace(at: self.folder.path).usableByteCount))
      }
      #expect(try await self.trashItems("asked").count == 1)
    }
  }

  func quotaMakesRoom() async throws {
    try await self.withQuota {
      try await self.fill("deleted", kibibytes: 600)
      try #require(try await self.ann.discard(self.path("deleted")) != nil)
      // A gateway may have sent this client on to a member for the removal.
      try await Self.with(self.folder) { try await $0.fill("new", kibibytes: 600) }
      #expect(try await self.trashItems("deleted") == [])
    }
  }
}
