// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Measures how much the members truncate their logs during a world.
struct TruncationMeter: Sendable {
  struct Counts: Sendable {
    /// A lower bound, because the log of a new store begins with the first segment again.
    var recycledSegments = 0
    /// Snapshots for members that had a store, but were too far behind for the leader's log.
    var snapshots = 0
  }

  private let oldestSegmentsAtStart = Self.members.map(Self.oldestSegment)

  private static let members = 0..<SimulatedCluster.memberCount
  private static let snapshotMessage = "replacing the store with a snapshot"

  /// The counts since this meter was created.
  func counts() throws -> Counts {
    var counts = Counts()
    for member in Self.members {
      if let first = self.oldestSegmentsAtStart[member], let last = Self.oldestSegment(of: member) {
        counts.recycledSegments += max(0, last - first)
      }
      counts.snapshots += try Self.count(Self.snapshotMessage, of: member)
    }
    return counts
  }

  /// The lowest sequence number in a member's log; nil if the member has no store.
  private static func oldestSegment(of member: Int) -> Int? {
    guard let directory = opendir("\(SimulatedCluster.store(of: member))/log") else { return nil }
    defer { closedir(directory) }
    var numbers: [Int] = []
    while let entry = readdir(directory) {
      let name = withUnsafeBytes(of: &entry.pointee.d_name) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
      if name.hasSuffix(".log"), let number = Int(name.dropLast(4)) { numbers.append(number) }
    }
    return numbers.min()
  }

  private static func count(_ message: String, of member: Int) throws -> Int {
    try text(of: "\(SimulatedCluster.name(member)).err").withCString { log in
      var (rest, count) = (log, 0)
      while let match = strstr(rest, message) { (rest, count) = (UnsafePointer(match + 1), count + 1) }
      return count
    }
  }
}
