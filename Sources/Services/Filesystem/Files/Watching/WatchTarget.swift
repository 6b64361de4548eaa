// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import SectorStore

/// The file that a watched path led to at a position. The log cannot tell this: it has no names, and a path also
/// changes with the directories and symbolic links on its way.
///
/// The upper two bits are the kind, and the other 30 a hash of the file's id. Positions are stored, so neither may
/// change.
struct WatchTarget: Hashable, Sendable {
  private enum Kind: UInt32 {
    case file = 1
    case directory = 2
    case absent = 3
  }

  /// The target in a saved position that names none.
  static let unrecorded: WatchTarget = WatchTarget(rawValue: 0)
  /// A path that leads nowhere, in a watch that waits for it.
  static let absent: WatchTarget = WatchTarget(.absent, hashing: [])
  /// A watched directory whose removal was reported, in a watch that ends for that reason.
  static let removedDirectory: WatchTarget = WatchTarget(.directory, hashing: [])

  let rawValue: UInt32

  init(rawValue: UInt32) { self.rawValue = rawValue }

  private init(_ kind: Kind, hashing numbers: [UInt64], and rest: [UInt8] = []) {
    let bytes: [UInt8] = numbers.flatMap { number in withUnsafeBytes(of: number.bigEndian) { Array($0) } }
    self.rawValue = kind.rawValue << 30 | UInt32(Checksum.of(bytes + rest) >> 34)
  }

  /// - Parameter version: set this if the log does not show the file's changes. Each version is then another target.
  static func file(_ file: FileID, version: Version = .absent) -> WatchTarget {
    WatchTarget(.file, hashing: [file.generation.rawValue, file.inode.rawValue, version.rawValue])
  }

  /// - Parameter filteredNames: the names that the watch shows in filtered directories. The log does not tell when a
  ///   name was hidden or revealed, so other names are another target.
  static func directory(_ file: FileID, showing filteredNames: [UInt8] = []) -> WatchTarget {
    WatchTarget(.directory, hashing: [file.generation.rawValue, file.inode.rawValue], and: filteredNames)
  }

  /// Whether this is the target of a file's watch, even if the file is absent.
  var isOfFileWatch: Bool { self == .absent || Kind(rawValue: self.rawValue >> 30) == .file }
}
