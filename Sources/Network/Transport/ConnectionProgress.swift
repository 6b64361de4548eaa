// SPDX-License-Identifier: Apache-2.0

/// The number of bytes that a connection has carried, and when it last increased. The caller must update it repeatedly.
@usableFromInline
package struct ConnectionProgress: Hashable, Sendable {
  /// Fewer bytes than this do not count as progress: keepalive messages take that much.
  package static let progressByteCountMin: UInt64 = 16 << 10

  /// The number of bytes carried, updated in steps of at least `progressByteCountMin`. Never decreases.
  package private(set) var byteCount: UInt64 = 0
  package private(set) var lastProgressTime: AwakeInstant?
  private var lastByteCount: UInt64 = 0
  private var uncountedByteCount: UInt64 = 0

  package init() {}

  /// - Parameter totalByteCount: all bytes that the connection has carried until now. A smaller number than before
  ///   means that another connection is counted.
  package mutating func update(_ totalByteCount: UInt64, at now: AwakeInstant) {
    self.uncountedByteCount += totalByteCount - min(totalByteCount, self.lastByteCount)
    self.lastByteCount = totalByteCount
    guard self.uncountedByteCount >= Self.progressByteCountMin else { return }
    self.byteCount += self.uncountedByteCount
    (self.uncountedByteCount, self.lastProgressTime) = (0, now)
  }
}

/// The timeout of an operation, which runs only while its connection transfers nothing.
///
/// The transferred data may belong to other operations. So it extends the timeout only until as much has passed as may
/// have been queued before the operation. A process that has received everything and does not answer times out, however
/// busy the connection is.
@usableFromInline
package struct StallTimeout: Hashable, Sendable {
  /// The most data that can be in transit or queued on a connection when an operation begins.
  package static let queuedAheadByteCountMax: UInt64 = 128 << 20

  /// The end of the timeout, as far as it is known by now.
  package private(set) var end: AwakeInstant
  private let duration: Duration
  private var lastByteCount: UInt64
  private var queuedAheadByteCountLeft = Self.queuedAheadByteCountMax

  /// - Parameters:
  ///   - end: the end of the timeout if nothing is transferred from now on.
  ///   - transferProgress: the progress of the connection.
  package init(until end: AwakeInstant, from now: AwakeInstant, _ transferProgress: ConnectionProgress) {
    self.end = end
    self.duration = max(end - now, .zero)
    self.lastByteCount = transferProgress.byteCount
  }

  /// Returns whether the operation has timed out. If not, it has time until ``end`` at least.
  package mutating func hasExpired(_ now: AwakeInstant, _ transferProgress: ConnectionProgress) -> Bool {
    guard now >= self.end else { return false }
    // A smaller count belongs to a new connection, which has replaced the former one.
    let moved = transferProgress.byteCount - (transferProgress.byteCount < self.lastByteCount ? 0 : self.lastByteCount)
    self.lastByteCount = transferProgress.byteCount
    self.queuedAheadByteCountLeft -= min(self.queuedAheadByteCountLeft, moved)
    guard let last = transferProgress.lastProgressTime, moved > 0, self.queuedAheadByteCountLeft > 0 else {
      return true
    }
    self.end = max(self.end, last + self.duration)
    return now >= self.end
  }
}
