// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import SectorStore
internal import Sectors
internal import Support

/// The progress of a process in verifying its store. Stored in a file next to the store, because it is only about this
/// copy.
struct ScrubProgress: Codable, Hashable, Sendable {
  static let currentVersion = 1

  var version = ScrubProgress.currentVersion
  /// The member id of the verified store. A new store is verified from the beginning.
  var member: UInt64
  /// The number of the last pass that has begun. Numbers continue when the store is replaced.
  var lastNumber: UInt64 = 0
  var running: ScrubPass?
  /// The position where the running pass continues; nil at its beginning, and when no pass is running.
  var cursor: Data?
  /// Whether the running pass was requested.
  var isRequested = false
  /// The requested rate of the running pass, in bytes per second; nil for the configured rate.
  var rate: UInt64?
  var last: ScrubPass?
  /// The damage that is not repaired; nil if the file does not list it.
  var damage: KnownDamage?

  init(member: UInt64) { self.member = member }

  /// The record for a store; an empty one when the file does not exist or cannot be read.
  static func read(_ path: String, member: UInt64) -> ScrubProgress {
    guard let bytes = try? OwnerOnlyFiles.read(path),
      let record = try? JSONDecoder().decode(ScrubProgress.self, from: Data(bytes)),
      record.version <= Self.currentVersion, record.hasPlausibleCounters
    else { return ScrubProgress(member: member) }
    guard record.member != member else { return record }
    // Repeat a requested pass that the former store did not complete.
    var other = ScrubProgress(member: member)
    other.lastNumber = record.lastNumber
    other.isRequested = record.isRequested && record.running != nil
    other.rate = record.rate
    return other
  }

  /// The time until the next pass, after a completed one; negative if it is overdue. Nil if no pass has completed, or
  /// if one must be continued.
  ///
  /// - Parameters:
  ///   - interval: the time from the end of a pass to the beginning of the next.
  ///   - now: seconds since 1970 UTC.
  func timeToNextPass(every interval: Duration, now: Int64) -> Duration? {
    guard self.running == nil, let end = self.last?.end else { return nil }
    return interval - .seconds(now - end)
  }

  /// Counts from now on if the clock was ahead when the last pass ended: it may have been ahead by years. Call this at
  /// each start. The record then keeps the new time, so the next pass also comes if the process restarts often.
  mutating func clampLastPassEnd(now: Int64) {
    if let end = self.last?.end, end > now { self.last?.end = now }
  }

  /// Whether the process can count on from the numbers. In a damaged file, they can be anything.
  private var hasPlausibleCounters: Bool {
    let passes = [self.running, self.last].compactMap(\.self)
    let counts = [self.lastNumber] + passes.flatMap { [$0.verifiedByteCount, $0.foundCount, $0.healedCount] }
    return self.rate != 0 && counts.allSatisfy { $0 <= UInt64(Int64.max) }
      && passes.allSatisfy { (0...Int64.max).contains($0.end ?? 0) }
  }

  func write(_ path: String) throws {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    try OwnerOnlyFiles.write(Array(encoder.encode(self)) + [UInt8(ascii: "\n")], to: path)
  }
}
