// SPDX-License-Identifier: Apache-2.0

/// Limits the share of a status in the headers at the end of a call.
///
/// The gRPC clients for Java and C++ accept 8 KiB of headers in all, ours 16 KiB; a larger header makes the client end
/// the connection. The details of a status are sent in base64, and contain its message again.
enum StatusSizeLimit {
  /// The preferred maximum size of the metadata, with names and values. Only lists are shortened to reach it.
  static let metadataByteCountTarget = 4000
  /// The absolute maximum size of the metadata.
  static let metadataByteCountLimit = 10_000
  /// The maximum size of the message.
  static let messageByteCountMax = 512

  /// The metadata entries that are lists, separated by commas or semicolons. They can be shortened: a client can
  /// continue with some of the processes that it could ask.
  private static let shortenableEntries = ["processes", "readers", "addresses"]

  /// Shortens the metadata. Lists lose their last items, but keep the first. Only if that is not enough, the longest
  /// values are removed.
  static func truncatedToLimit(_ metadata: [String: String]) -> [String: String] {
    var metadata = metadata
    for list in Self.shortenableEntries {
      let excess = Self.byteCount(metadata) - Self.metadataByteCountTarget
      guard excess > 0 else { return metadata }
      if let value = metadata[list] { metadata[list] = Self.shortened(value, by: excess) }
    }
    while Self.byteCount(metadata) > Self.metadataByteCountLimit,
      let longest = metadata.max(by: { ($0.value.utf8.count, $0.key) < ($1.value.utf8.count, $1.key) })
    {
      metadata[longest.key] = nil
    }
    return metadata
  }

  /// The size of all names and values.
  static func byteCount(_ metadata: [String: String]) -> Int {
    metadata.reduce(0) { $0 + $1.key.utf8.count + $1.value.utf8.count }
  }

  static func truncatedToLimit(_ message: String) -> String {
    guard message.utf8.count > Self.messageByteCountMax else { return message }
    // Cut between two characters, which may have several bytes.
    var end = message.startIndex
    while end < message.endIndex {
      let next = message.unicodeScalars.index(after: end)
      guard message.utf8.distance(from: message.startIndex, to: next) <= Self.messageByteCountMax - 3 else { break }
      end = next
    }
    return message[..<end] + "…"
  }

  /// Removes at least `excess` bytes from the end, but keeps at least one item.
  private static func shortened(_ list: String, by excess: Int) -> String {
    let separators = [UInt8(ascii: ","), UInt8(ascii: ";")]
    let bytes = Array(list.utf8)
    let most = max(0, bytes.count - excess)
    let end = bytes[..<min(most + 1, bytes.count)].lastIndex { separators.contains($0) }
    guard let end = end ?? bytes.firstIndex(where: { separators.contains($0) }) else { return list }
    return String(decoding: bytes[..<end], as: UTF8.self)
  }
}
