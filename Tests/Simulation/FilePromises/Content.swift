// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// The bytes of a file. Each written content has its own number, so it can be recognized under any name.
struct Content: Hashable, Sendable, CustomStringConvertible {
  private let data: Data

  static let empty: Content = Content([])
  static let labelByteCount: Int = 16
  static let sectorSize: Int = 4_096

  init(_ bytes: [UInt8]) { self.data = bytes.withUnsafeBufferPointer { Data(buffer: $0) } }

  init(number: Int, byteCount: Int) {
    var data = Data("#\(number)".utf8)
    data.count = max(byteCount, Self.labelByteCount)
    self.data = data
  }

  var bytes: [UInt8] { Array(self.data) }
  var byteCount: Int { self.data.count }
  /// The space that counts for a quota.
  var sectorCount: Int { max(1, (self.byteCount + Self.sectorSize - 1) / Self.sectorSize) }

  var description: String {
    "\(String(decoding: self.data.prefix(Self.labelByteCount).prefix { $0 != 0 }, as: UTF8.self))(\(self.byteCount)B)"
  }

  func appending(_ other: Content) -> Content { Content(self.bytes + other.bytes) }
  func overwritten(by other: Content) -> Content { Content(other.bytes + self.bytes.dropFirst(other.byteCount)) }
}
