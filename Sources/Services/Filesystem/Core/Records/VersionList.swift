// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The former versions of a file, as its record stores them. Only this list ties a version to the file.
///
/// The list may also name versions that were deleted or restored since.
struct VersionList: Hashable, Sendable {
  /// A version's name in the trash without the name of its file, so that a rename leaves the list unchanged.
  struct Stamp: Hashable, Sendable {
    let removalTime: Int64
    let keptSeconds: UInt32
    let number: UInt32

    func trashName(of original: PathComponent) -> TrashName {
      TrashName(original, removed: self.removalTime, keptSeconds: self.keptSeconds, mark: self.number)
    }
  }

  static let countMax: Int = 256
  static let stampByteCount: Int = 16

  /// The oldest first.
  let stamps: [Stamp]

  /// Keeps the newest ``countMax`` stamps.
  init(_ stamps: some Sequence<Stamp>) {
    self.stamps = Set(stamps).sorted { ($0.removalTime, $0.number) < ($1.removalTime, $1.number) }.suffix(Self.countMax)
  }

  /// Ignores an incomplete stamp at the end.
  init(bytes: [UInt8]) {
    func number(at offset: Int, count: Int) -> UInt64 {
      bytes[offset..<offset + count].reduce(0) { $0 << 8 | UInt64($1) }
    }
    self.init(
      stride(from: 0, through: bytes.count - Self.stampByteCount, by: Self.stampByteCount).map { offset in
        Stamp(
          removalTime: Int64(bitPattern: number(at: offset, count: 8)),
          keptSeconds: UInt32(truncatingIfNeeded: number(at: offset + 8, count: 4)),
          number: UInt32(truncatingIfNeeded: number(at: offset + 12, count: 4)))
      })
  }

  /// The encoded list. Leaves out the oldest stamps if they do not fit.
  func bytes(countMax: Int) -> [UInt8] {
    self.stamps.suffix(max(0, countMax) / Self.stampByteCount).flatMap { stamp -> [UInt8] in
      withUnsafeBytes(of: (stamp.removalTime.bigEndian, stamp.keptSeconds.bigEndian, stamp.number.bigEndian)) {
        Array($0)
      }
    }
  }
}

extension TrashName {
  var stamp: VersionList.Stamp {
    .init(removalTime: self.removalTimeMilliseconds, keptSeconds: self.keptSeconds, number: self.uniqueNumber)
  }
}
