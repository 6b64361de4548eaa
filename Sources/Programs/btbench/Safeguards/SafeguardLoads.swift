// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Writes small files with or without former versions, and with or without a limit on space.
struct SafeguardLoads: Sendable {
  let files: FileLoads
  let site: BlocktreeCluster

  /// How often a load writes ``Scale/fileCount`` files. After eight replacements, versions would no longer be kept.
  private static let passCount = 3

  private var directory: String { "\(self.files.directory)/small" }

  /// Creates files, and returns how many of them are then replaced per second.
  func measureReplacementRate(keepingVersions: Bool) async throws -> Double {
    try await self.files.client.makeDirectory(self.directory)
    try await self.site.btrpc("trash", "keep", self.directory, keepingVersions ? "30d" : "off")
    try await self.writeFiles(named: "file", .create)
    let rate = try await self.measureRate { _ in try await self.writeFiles(named: "file", .replace) }
    // Only the line of a version begins with a date.
    let versionCount = try await self.site.btrpc("versions", "\(self.directory)/file-0").count { $0.hasPrefix("2") }
    guard versionCount == (keepingVersions ? Self.passCount : 0) else {
      throw BenchFailure("a file has \(versionCount) former versions after \(Self.passCount) replacements")
    }
    try await self.site.btrpc("rm", "-r", "--permanent", self.directory)
    return rate
  }

  /// Returns how many files are created per second. Without `belowLimit`, the cluster has no limit at all.
  func measureCreationRate(belowLimit: Bool) async throws -> Double {
    try await self.files.client.makeDirectory(self.directory)
    if belowLimit { try await self.site.btrpc("quota", "set", self.directory, "1G") }
    let rate = try await self.measureRate { try await self.writeFiles(named: "file-\($0)", .create) }
    if belowLimit { try await self.site.btrpc("quota", "set", self.directory, "off") }
    try await self.site.btrpc("rm", "-r", "--permanent", self.directory)
    return rate
  }

  /// Runs all passes, and returns files per second.
  private func measureRate(_ pass: (Int) async throws -> Void) async throws -> Double {
    let start = ContinuousClock.now
    for number in 0..<Self.passCount { try await pass(number) }
    return ConcurrentLoad.rate(Self.passCount * self.files.scale.fileCount, since: start)
  }

  private func writeFiles(named prefix: String, _ writeMode: WriteMode) async throws {
    let bytes = PseudorandomData.bytes(FileLoads.smallByteCount)
    _ = try await self.files.measureFileRate { number in
      try await self.files.client.writeBytes(bytes, to: "\(self.directory)/\(prefix)-\(number)", writeMode)
    }
  }
}
