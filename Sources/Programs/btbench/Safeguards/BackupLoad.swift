// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation

/// Makes a large backup of files of 10 MB, and copies single files out of it.
struct BackupLoad: Sendable {
  let files: FileLoads
  let site: BlocktreeCluster
  /// An existing directory for the backup and the copies.
  let workDirectory: String

  private static let fileByteCount = 10_000_000
  private static let content = PseudorandomData.bytes(Self.fileByteCount)

  private var target: String { "\(self.workDirectory)/backups" }
  private var fileCount: Int { self.files.scale.transferByteCount / Self.fileByteCount + 1 }

  private func path(_ number: Int) -> String { "\(self.files.directory)/large-\(number)" }

  func makeBackup() async throws {
    for number in 0..<self.fileCount {
      _ = try await self.files.client.write(Self.content, to: self.path(number), .create)
    }
    try await self.site.btrpc("backup", "create", self.target)
  }

  /// Returns the duration of `btrpc backup get` for a random file. No part of the backup is in the page cache before.
  func measureGetSeconds() async throws -> Double {
    for name in try FileManager.default.subpathsOfDirectory(atPath: self.target) {
      try FolderLoads.dropFromPageCache("\(self.target)/\(name)")
    }
    let (path, copy) = (self.path(Int.random(in: 0..<self.fileCount)), "\(self.workDirectory)/copy")
    let start = ContinuousClock.now
    try await self.site.btrpc("backup", "get", self.target, path, copy)
    let seconds = (ContinuousClock.now - start) / .seconds(1)
    guard try Data(contentsOf: URL(fileURLWithPath: copy)) == Data(Self.content) else {
      throw BenchFailure("the copy of \(path) differs from the file")
    }
    try FileManager.default.removeItem(atPath: copy)
    return seconds
  }
}
