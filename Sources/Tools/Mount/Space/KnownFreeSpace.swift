// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// Decides whether a mount may acknowledge a write before it is stored, from the free space that nodes have reported.
///
/// Many programs ignore the result of `close`, and some then remove their source. So near a quota or a full disk, the
/// write itself must fail. Each directory has its own report, because any directory can have a quota.
struct KnownFreeSpace: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// The writes that the mount has accepted in all directories. Each may take a sector more than its bytes.
  private struct Tally: Sendable {
    var byteCount: UInt64 = 0
    var writeCount: UInt64 = 0
  }

  private struct Report: Sendable {
    let availableByteCount: UInt64
    let sectorSize: UInt64
    /// The tally when the report was requested.
    let tally: Tally
    let received: Instant
  }

  private struct Request: Sendable {
    let tally: Tally
    var isOverdue: Bool = false
  }

  /// How long a report is trusted. The next one is requested after half of this time, so that writers need not wait.
  static let reportLifetime: Duration = .seconds(1)
  /// How long nothing is acknowledged early after a failed write. Its cause may be a limit that no report shows.
  static let pauseAfterFailure: Duration = .seconds(10)
  /// The space that other writers can use during a report's lifetime without causing a late failure.
  static let marginForOthers: UInt64 = 64 << 20
  private static let reportCountMax: Int = 4_096

  private let margin: UInt64
  private var tally: Tally = Tally()
  private var reports: ApproximateLRUCache<DirectoryReference, Report> = .init(bytesMax: Self.reportCountMax)
  private var requests: [DirectoryReference: Request] = [:]
  private var pauseEnd: Instant?

  /// - Parameter unstoredByteCountMax: the accepted bytes that a report may not include yet.
  init(unstoredByteCountMax: Int) { self.margin = Self.marginForOthers + UInt64(unstoredByteCountMax) }

  /// Returns whether the caller must request a report now.
  mutating func beginRequest(for directory: DirectoryReference, at now: Instant) -> Bool {
    let age: Duration? = self.reports.value(for: directory).map { now - $0.received }
    guard self.requests[directory] == nil, age ?? Self.reportLifetime >= Self.reportLifetime / 2 else { return false }
    self.requests[directory] = Request(tally: self.tally)
    return true
  }

  /// Lets writers go on with the previous report, as during an outage.
  mutating func markOverdue(_ directory: DirectoryReference) { self.requests[directory]?.isOverdue = true }

  mutating func endRequest(
    for directory: DirectoryReference, with result: Result<FilesystemStatus, any Error>, at now: Instant
  ) {
    guard let request = self.requests.removeValue(forKey: directory) else { return }
    if case .failure(let error as BlocktreeError) = result, error.isOutage { return }
    // Unknown space counts as none. A quota whose usage is still being counted will soon apply.
    let status: FilesystemStatus? = (try? result.get()).flatMap { $0.areLimitsUnknown ? nil : $0 }
    let available: UInt64 = status.map { $0.limits.reduce($0.freeByteCount) { min($0, $1.availableByteCount) } } ?? 0
    let report: Report = Report(
      availableByteCount: available, sectorSize: UInt64(UInt32(clamping: status?.sectorSize ?? 0)),
      tally: request.tally, received: now)
    self.reports.insert(report, for: directory, byteCount: 1)
  }

  /// Whether a writer must wait for the requested report.
  mutating func awaitsReport(for directory: DirectoryReference, at now: Instant) -> Bool {
    guard self.requests[directory]?.isOverdue == false, !self.isPaused(at: now) else { return false }
    return self.reports.value(for: directory).map { now - $0.received >= Self.reportLifetime } ?? true
  }

  mutating func isAmple(in directory: DirectoryReference, at now: Instant) -> Bool {
    guard !self.isPaused(at: now), let report = self.reports.value(for: directory) else { return false }
    let sectorCount: UInt64 = UInt64(UInt32(clamping: self.tally.writeCount &- report.tally.writeCount))
    let used: UInt64 = (self.tally.byteCount &- report.tally.byteCount) &+ sectorCount * report.sectorSize
    return report.availableByteCount - min(used, report.availableByteCount) >= self.margin
  }

  mutating func recordWrite(byteCount: Int) {
    self.tally.byteCount &+= UInt64(byteCount)
    self.tally.writeCount &+= 1
  }

  mutating func recordFailure(at now: Instant) { self.pauseEnd = now + Self.pauseAfterFailure }

  private func isPaused(at now: Instant) -> Bool { self.pauseEnd.map { now < $0 } ?? false }
}
