// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// The position up to which a caller knows all changes.
struct WatchPosition: Hashable, Sendable {
  private static let format: UInt8 = 1
  private static let byteCount = 33

  /// A position in no log. A watch that continues after it reports `changesLost`.
  static let unknown = WatchPosition(
    generation: .root, target: WatchTarget(rawValue: .max), incarnation: .max, logIndex: 0, time: 0)

  /// The cluster whose log has the index.
  let generation: UInt64
  let target: WatchTarget
  /// The cluster's incarnation. A recovery begins a new one, in which a log index can mean another entry.
  let incarnation: UInt32
  let logIndex: UInt64
  /// Nanoseconds since 1970 UTC. Used to find changes of files that another cluster stores.
  let time: UInt64

  init(generation: Generation, target: WatchTarget, incarnation: UInt64, logIndex: UInt64, time: Int64) {
    self.generation = generation.rawValue
    self.target = target
    self.incarnation = UInt32(truncatingIfNeeded: incarnation)
    self.logIndex = logIndex
    self.time = UInt64(clamping: time)
  }

  /// Decodes ``bytes``.
  init(bytes: [UInt8]) throws(FilesystemError) {
    guard bytes.count == Self.byteCount, bytes.first == Self.format else { throw .invalid(field: "position") }
    func number(_ position: Int) -> UInt64 {
      bytes[1 + 8 * position..<9 + 8 * position].reduce(0) { $0 << 8 | UInt64($1) }
    }
    (self.generation, self.logIndex, self.time) = (number(0), number(2), number(3))
    self.target = WatchTarget(rawValue: UInt32(number(1) >> 32))
    self.incarnation = UInt32(truncatingIfNeeded: number(1))
  }

  /// The format, and four numbers of 8 bytes, big-endian. Target and incarnation share the second number.
  var bytes: [UInt8] {
    let shared: UInt64 = UInt64(self.target.rawValue) << 32 | UInt64(self.incarnation)
    return [self.generation, shared, self.logIndex, self.time].reduce(into: [Self.format]) { bytes, number in
      withUnsafeBytes(of: number.bigEndian) { bytes += $0 }
    }
  }

  /// Whether both positions are in the same log.
  func isInSameLog(as other: WatchPosition) -> Bool {
    self.generation == other.generation && self.incarnation == other.incarnation
  }
}
