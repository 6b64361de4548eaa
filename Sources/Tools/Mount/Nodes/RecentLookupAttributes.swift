// SPDX-License-Identifier: Apache-2.0

internal import FUSE

/// The attributes of files that programs have just looked up.
///
/// For one `stat`, the kernel sends two requests: one for the name and, because it may not cache attributes, one for
/// these. Both belong to one call of the program, so one answer can serve both. Two requests count as one call if the
/// thread has asked for nothing else in between, and if little time has passed: news of changes elsewhere takes longer.
struct RecentLookupAttributes: Sendable {
  typealias Instant = ContinuousClock.Instant

  private struct Found {
    let node: FUSENode
    let attributes: FUSEAttributes
    let expiry: Instant
  }

  /// Maximum time between the kernel's two requests.
  static let attributeRequestDelayMax = Duration.microseconds(250)
  private static let countMax = 64

  private var foundByThread: [UInt32: Found] = [:]

  /// Notes the entry that a thread gets for a name.
  mutating func recordLookup(_ entry: FUSEEntry, by thread: UInt32, at now: Instant) {
    // Unknown threads cannot be distinguished.
    if thread == 0 { return }
    if self.foundByThread.count >= Self.countMax {
      self.foundByThread = self.foundByThread.filter { $0.value.expiry > now }
    }
    if self.foundByThread.count >= Self.countMax { return }
    self.foundByThread[thread] = Found(
      node: entry.node, attributes: entry.attributes, expiry: now + Self.attributeRequestDelayMax)
  }

  /// The attributes that a thread asks for, if it is still in the same call. Call this for each request of a thread.
  ///
  /// - Parameter node: nil if the request is not for attributes.
  mutating func takeAttributes(_ node: FUSENode?, by thread: UInt32, at now: Instant) -> FUSEAttributes? {
    guard let found = self.foundByThread.removeValue(forKey: thread), found.node == node, now < found.expiry else {
      return nil
    }
    return found.attributes
  }
}
