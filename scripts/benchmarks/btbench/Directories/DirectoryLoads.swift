// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Synchronization

/// Operations on a directory with many names. All names belong to empty files.
struct DirectoryLoads: Sendable {
  let client: Client
  let directory: String
  let nameCount: Int

  /// Up to 64 changes of a directory share a commit. This keeps the next batches waiting, and stays below the limit of
  /// 256 calls on a connection.
  private static let creationsInFlight = 192

  private func path(_ number: Int) -> String { "\(self.directory)/name-\(number)" }

  /// Creates the directory with its names; in names per second.
  func measureFillRate() async throws -> Double {
    try await self.client.makeDirectory(self.directory)
    let next = Atomic(0)
    return try await self.client.onEventLoop {
      try await ConcurrentLoad(inFlight: Self.creationsInFlight, duration: nil).measureCallRate {
        let number = next.add(1, ordering: .relaxed).oldValue
        guard number < self.nameCount else { return false }
        try await self.client.writeBytes([], to: self.path(number), .create)
        return true
      }
    }
  }

  /// Creates files with new names, and removes each at once; in files per second.
  func measureChangeRate(inFlight: Int, for duration: Duration) async throws -> Double {
    try await self.client.onEventLoop {
      try await ConcurrentLoad(inFlight: inFlight, duration: duration).measureCallRate {
        let path = "\(self.directory)/new-\(UInt64.random(in: 0...UInt64.max))"
        try await self.client.writeBytes([], to: path, .create)
        try await self.client.remove(path)
        return true
      }
    }
  }

  /// Looks up one of the names, chosen at random.
  func findRandomName() async throws {
    _ = try await self.client.stat(self.path(Int.random(in: 0..<self.nameCount)))
  }

  /// Lists all names, without attributes; in names per second.
  func measureListingRate() async throws -> Double {
    let start = ContinuousClock.now
    var count = 0
    for try await _ in self.client.list(self.directory) { count += 1 }
    // A directory that is being converted can return names twice.
    guard count >= self.nameCount else { throw BenchFailure("\(self.directory) lists only \(count) names") }
    return ConcurrentLoad.rate(self.nameCount, since: start)
  }
}
