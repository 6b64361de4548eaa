// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Pacing
internal import Sectors
private import Synchronization

/// Keeps the bulk commits of this process within the window of each cluster, so that small commits pass between them.
final class CommitPacing: Sendable {
  /// A commit with at most this many bytes of blocks never waits.
  private static let smallByteCountMax: Int = LinkEstimate.windowByteCountMin / 2
  private static let clustersMax: Int = 256

  private let pacers: Mutex<[Generation: Pacer]> = Mutex([:])

  /// The size that a commit to this volume should not exceed at present.
  func windowByteCount(of volume: any Volume) -> Int { self.pacer(of: volume).windowByteCount }

  /// Sends a commit in its turn, and measures it.
  func pace(
    _ prepared: Edit.PreparedCommit, in volume: any Volume, send: () async throws(SectorError) -> CommitSuccess
  ) async throws(SectorError) -> CommitSuccess {
    let byteCount: Int = prepared.commit.blocks.values.reduce(0) { $0 + $1.byteCount }
    guard byteCount > Self.smallByteCountMax else { return try await send() }
    let pacer: Pacer = self.pacer(of: volume)
    // Small changes of the same directory would wait behind this commit.
    let transfer: Pacer.Transfer =
      prepared.directories.isEmpty ? await pacer.beginInTurn(byteCount) : pacer.begin(byteCount)
    var wasApplied: Bool = false
    defer {
      pacer.setRoundTrips(volume.roundTrips)
      pacer.end(transfer, wasDelivered: wasApplied)
    }
    let outcome: CommitSuccess = try await send()
    if case .applied = outcome { wasApplied = true }
    return outcome
  }

  private func pacer(of volume: any Volume) -> Pacer {
    let pacer: Pacer = self.pacers.withLock { pacers in
      if let pacer = pacers[volume.generation] { return pacer }
      if pacers.count >= Self.clustersMax { pacers.removeAll() }
      let pacer: Pacer = Pacer()
      pacers[volume.generation] = pacer
      return pacer
    }
    pacer.setRoundTrips(volume.roundTrips)
    return pacer
  }
}
