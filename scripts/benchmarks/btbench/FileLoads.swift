// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Writes and reads whole files through the filesystem service.
struct FileLoads: Sendable {
  let client: Client
  /// An existing directory for the files.
  let directory: String
  let scale: Scale

  static let pieceByteCount = 128 << 10
  static let smallByteCount = 4_096

  /// Writes a large file durably, reads it, and removes it.
  func measureLargeFile(_ figures: inout Figures) async throws {
    let path = "\(self.directory)/large"
    let piece = PseudorandomData.bytes(Self.pieceByteCount)
    let writing = ContinuousClock.now
    let byteCount = try await self.writeLargeFile(piece, to: path)
    figures.add("transfer.write", ConcurrentLoad.rate(Int(byteCount), since: writing) / 1e6, "MB/s")
    let reading = ContinuousClock.now
    try await Self.readLargeFile(path, piece, of: byteCount, self.client)
    figures.add("transfer.read", ConcurrentLoad.rate(Int(byteCount), since: reading) / 1e6, "MB/s")
    try await self.client.remove(path)
  }

  /// Writes a large file durably, and returns its size in bytes.
  @discardableResult
  func writeLargeFile(_ piece: [UInt8] = PseudorandomData.bytes(Self.pieceByteCount), to path: String) async throws
    -> UInt64
  {
    let pieceCount = self.scale.transferByteCount / piece.count
    let info = try await self.client.write(to: path, .create) { file in
      for _ in 0..<pieceCount { try await file.write(piece) }
    }
    let byteCount = UInt64(pieceCount * piece.count)
    guard info.size == byteCount else { throw BenchFailure("\(path) was not written completely") }
    return byteCount
  }

  /// Reads and checks the file that ``writeLargeFile(_:to:)`` has written.
  static func readLargeFile(_ path: String, _ piece: [UInt8], of byteCount: UInt64, _ client: Client) async throws {
    try await client.read(path) { file in
      var position: UInt64 = 0
      for try await bytes in file {
        // Check only the beginning of each part, because the service has verified everything.
        let offset = Int(position % UInt64(piece.count))
        let count = min(64, bytes.count, piece.count - offset)
        guard bytes[..<count] == piece[offset..<offset + count] else {
          throw BenchFailure("\(path) differs from the written data, from byte \(position) on")
        }
        position += UInt64(bytes.count)
      }
      guard position == byteCount else { throw BenchFailure("\(path) ended after \(position) bytes") }
    }
  }
}
