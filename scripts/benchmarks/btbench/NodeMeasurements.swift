// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// A running node with a client, and the measurements that use both.
struct NodeMeasurements: Sendable {
  let node: BenchNode
  let client: Client
  let scale: Scale

  /// The directory for all test files.
  static let testDirectory = "/bench"

  private static let smallByteCount = 4_096

  var fileLoads: FileLoads { FileLoads(client: self.client, directory: Self.testDirectory, scale: self.scale) }

  /// Calls `body` with the path of a file of 4 KiB, and then removes the file.
  func withSmallFile(_ body: (String) async throws -> Void) async throws {
    let path = "\(Self.testDirectory)/small"
    try await self.client.write(PseudorandomData.bytes(Self.smallByteCount), to: path)
    try await body(path)
    try await self.client.remove(path)
  }

  /// Calls `body` with the path of a file of ``Scale/transferByteCount``, and then removes the file.
  func withLargeFile(_ body: (String) async throws -> Void) async throws {
    let path = "\(Self.testDirectory)/large"
    try await self.fileLoads.writeLargeFile(to: path)
    try await body(path)
    try await self.client.remove(path)
  }
}
