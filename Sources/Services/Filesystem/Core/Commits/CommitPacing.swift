// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Pacing
internal import Sectors
private import Support

/// Keeps the bulk commits of this process within the window of each cluster, so that small commits pass between them.
final class CommitPacing: Sendable {
  /// A commit with at most this many bytes of blocks never waits.
  private static let unpacedByteCountMax: Int = LinkEstimate.windowByteCountMin / 2
  private static let clustersMax: Int = 256

  let memory: WriteMemory = WriteMemory()
  private let smallWrites: SmallWrites
  private let pacers: Mutex<[Generation: Pacer]> = Mutex([:])

  init(_ smallWrites: SmallWrites) { self.smallWrites = smallWrites }

  /// The plan for the present task's writes to a volume. It can change at any time.
  func plan(for volume: any Volume) -> BulkPlan {
    BulkPlan(
      link: LinkEstimate(volume.roundTrips), linkWindowByteCount: self.pacer(of: volume).windowByteCount,
      uploadCount: self.memory.uploadCount,
      hasSmallWrites: self.smallWrites.haveWaited(besides: Call.current.client, at: .now))
  }

  /// Sends a commit in its turn, and measures it.
  func pace(
    _ prepared: Edit.PreparedCommit, in volume: any Volume, send: () async throws(SectorError) -> CommitSuccess
  ) async throws(SectorError) -> CommitSuccess {
    let byteCount: Int = prepared.commit.blockByteCount
    let isSmall: Bool = prepared.commit.isSmall
    func noteSmallWrite() { if let client = Call.current.client { self.smallWrites.note(by: client, at: .now) } }
    if isSmall { noteSmallWrite() } else { self.smallWrites.beginBulkCommit() }
    defer { if isSmall { noteSmallWrite() } else { self.smallWrites.endBulkCommit() } }
    guard byteCount > Self.unpacedByteCountMax else { return try await send() }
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

/// Shares the memory of this process among large writes. No write waits for it, so a stalled one cannot block another:
/// with less memory, a write continues in smaller commits.
final class WriteMemory: Sendable {
  /// A share of the memory, which is returned when the object is released.
  final class Reservation: Sendable {
    private let release: @Sendable () -> Void

    fileprivate init(release: @escaping @Sendable () -> Void) { self.release = release }

    deinit { self.release() }
  }

  /// The most large commits that are being gathered or stored.
  static let largeCommitsMax: Int = 4
  private let counts: Mutex<(uploads: Int, largeCommits: Int)> = Mutex((0, 0))

  var largeCommitCount: Int { self.counts.withLock { $0.largeCommits } }
  var uploadCount: Int { self.counts.withLock { $0.uploads } }

  func registerUpload() -> Reservation {
    self.counts.withLock { $0.uploads += 1 }
    return Reservation { self.counts.withLock { $0.uploads -= 1 } }
  }

  /// Nil if memory is short.
  func reserveLargeCommit() -> Reservation? {
    self.counts.withLock { counts in
      guard counts.largeCommits < Self.largeCommitsMax else { return nil }
      counts.largeCommits += 1
      return Reservation { self.counts.withLock { $0.largeCommits -= 1 } }
    }
  }
}
