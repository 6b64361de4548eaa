// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The reads of one client over one route.
struct BenchReader: Sendable {
  let route: ReadRoute
  let client: Client
  let scale: Scale

  private static let smallContent = PseudorandomData.bytes(FileLoads.smallByteCount)
  private static let largeFilePiece = PseudorandomData.bytes(FileLoads.pieceByteCount)
  private static let warmUpCount = 50
  private static let inFlight = 16

  private var smallFilePath: String { "\(self.route.fileDirectory)/small" }

  /// Connects, finds the serving processes, and fills the caches of both sides.
  func warmUp() async throws { _ = try await self.smallFileReadSeconds(ofEach: Self.warmUpCount) }

  func readSmallFile() async throws {
    guard try await self.client.readAll(self.smallFilePath).bytes == Self.smallContent else {
      throw BenchFailure("\(self.smallFilePath) differs from the written data")
    }
  }

  /// Reads the same small file several times, one after the other. Returns the duration of each read.
  func smallFileReadSeconds(ofEach readCount: Int) async throws -> [Double] {
    try await self.client.onEventLoop {
      var seconds: [Double] = []
      for _ in 0..<readCount {
        let begin = ContinuousClock.now
        try await self.readSmallFile()
        seconds.append((ContinuousClock.now - begin) / .seconds(1))
      }
      return seconds
    }
  }

  /// The elapsed time divided by the number of reads. If several reads are in flight, each of them takes longer.
  func secondsPerRead(_ load: ReadLoad) async throws -> Double {
    let many = ConcurrentLoad(inFlight: load == .small ? 1 : Self.inFlight, duration: self.scale.loadDuration)
    switch load {
    case .small, .concurrentSmall:
      let rate = try await self.client.onEventLoop {
        try await many.measureCallRate {
          try await self.readSmallFile()
          return true
        }
      }
      return 1 / max(rate, 1e-9)
    case .large:
      let begin = ContinuousClock.now
      try await FileLoads.readLargeFile(
        "\(self.route.fileDirectory)/large", Self.largeFilePiece, of: UInt64(self.scale.transferByteCount), self.client)
      return (ContinuousClock.now - begin) / .seconds(1)
    }
  }
}
