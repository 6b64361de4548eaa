// SPDX-License-Identifier: Apache-2.0

import SectorStore

/// The limits of a simulated process. They are so low that each world truncates its logs, and has large directories.
struct ProcessLimits: Sendable {
  /// A checkpoint begins after so many entries. The log keeps up to about twice as many for other members.
  private let checkpointEntryCount: Int
  private let hasSmallPieces: Bool

  /// The limits of the processes that start before the seed is known.
  static let initial = ProcessLimits(checkpointEntryCount: 150, hasSmallPieces: true)
  /// With these limits, the processes alone decide how much of an upload is in flight.
  static let withUsualPieces: ProcessLimits = ProcessLimits(checkpointEntryCount: 1_000, hasSmallPieces: false)
  /// A directory with more names becomes a large one.
  static let smallDirectoryNameCountMax = 24
  static let uploadPieceBytes: Int = 32 << 10

  /// Room for about a hundred small writes. An entry may take a quarter of it.
  private static let logSegmentBytes = 1 << 20
  /// A conversion takes several commits, so that faults can interrupt it.
  private static let convertedBytesPerCommit = 2 << 10

  /// Limits that the seed chooses.
  static func random() -> ProcessLimits {
    ProcessLimits(checkpointEntryCount: WorldRandom().element(of: [40, 80, 150, 1_000]), hasSmallPieces: true)
  }

  var retainedEntryCount: Int { self.checkpointEntryCount / 2 }

  var environment: [String] {
    let limits: [(InjectedLimit, Int)] = [
      (.logSegmentBytes, Self.logSegmentBytes), (.checkpointEntries, self.checkpointEntryCount),
      (.retainedEntries, self.retainedEntryCount), (.smallDirectoryNames, Self.smallDirectoryNameCountMax),
      (.convertedBytesPerCommit, Self.convertedBytesPerCommit), (.uploadPieceBytes, Self.uploadPieceBytes),
    ]
    return limits.filter { self.hasSmallPieces || $0.0 != .uploadPieceBytes }.map { "\($0.rawValue)=\($1)" }
  }
}
