// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// The part of an entry that decides its position in a listing.
struct ListedName: Sendable {
  let name: String
  let id: FileID
  let type: FileType
  /// The size or time, if the order needs it.
  private let measure: Int64
  private let naturalKey: String
  private let isFromFinder: Bool

  init(_ entry: DirectoryEntry, order: ListingQuery.Order) {
    (self.name, self.id, self.type) = (entry.name, entry.id, entry.type)
    self.naturalKey = Self.naturalKey(entry.name)
    self.isFromFinder = KnownNames.name(entry.name, is: .finderData)
    self.measure =
      switch order {
      case .name: 0
      // The page shows no size for a directory.
      case .size: entry.type == .directory ? 0 : Int64(clamping: entry.info?.size ?? 0)
      case .time: entry.info?.modified.nanoseconds ?? .min
      }
  }

  /// Directories come first in both directions, and Finder's own files last.
  func precedes(_ other: ListedName, isReversed: Bool) -> Bool {
    if self.isDirectory != other.isDirectory { return self.isDirectory }
    if self.isFromFinder != other.isFromFinder { return other.isFromFinder }
    return isReversed ? other.precedes(self) : self.precedes(other)
  }

  private var isDirectory: Bool { self.type == .directory }

  private func precedes(_ other: ListedName) -> Bool {
    if self.measure != other.measure { return self.measure > other.measure }
    if self.naturalKey != other.naturalKey { return self.naturalKey < other.naturalKey }
    return self.name.utf8.lexicographicallyPrecedes(other.name.utf8)
  }

  /// Writes the length of each number before its digits, so that `IMG_2` precedes `IMG_10`. Dots come before all other
  /// characters, so that `a.jpg` precedes `a (2).jpg`.
  private static func naturalKey(_ name: String) -> String {
    let (zero, nine, dot): (UInt8, UInt8, UInt8) = (UInt8(ascii: "0"), UInt8(ascii: "9"), UInt8(ascii: "."))
    var key: [UInt8] = []
    var lengthIndex: Int?
    for byte in NameFilter.folded(name).utf8 {
      guard byte >= zero, byte <= nine else {
        lengthIndex = nil
        key.append(byte == dot ? 0 : byte)
        continue
      }
      let index: Int = lengthIndex ?? key.count + 1
      if lengthIndex == nil { key += [zero, 0] }
      lengthIndex = index
      if byte == zero, key[index] == 0 { continue }
      // The length must remain an ASCII character.
      key[index] = min(key[index] + 1, 127)
      key.append(byte)
    }
    return String(decoding: key, as: UTF8.self)
  }
}
