// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trust

/// Stands for one content of one file forever.
///
/// Ids and versions repeat after a restore or recovery. So the token is a digest of the sealed content, which depends
/// neither on a counter nor on a clock, and reveals nothing about the plain bytes.
package struct ContentToken: Hashable, Sendable, CustomStringConvertible {
  /// The most bytes of a token's text, in any release.
  package static let textByteCountMax: Int = 64
  private static let byteCount: Int = 16

  private struct Words: Hashable, BitwiseCopyable {
    let first: UInt64
    let second: UInt64
  }

  /// Each description of a file has a token, so it must not need an allocation.
  private let words: Words

  var bytes: [UInt8] { withUnsafeBytes(of: self.words) { Array($0) } }

  init?(bytes: some Collection<UInt8>) {
    guard bytes.count == Self.byteCount else { return nil }
    self.words = Array(bytes).withUnsafeBytes { $0.loadUnaligned(as: Words.self) }
  }

  private init(_ words: Words) { self.words = words }

  /// A token that matches no content.
  package static func random() -> ContentToken {
    ContentToken(Words(first: .random(in: 0 ... .max), second: .random(in: 0 ... .max)))
  }

  /// - Parameter credential: the bytes of a credential file, which are not in its content part.
  init(_ content: ContentPart, credential: [UInt8] = []) {
    if let kept = content.plainToken, credential.isEmpty {
      self = kept
      return
    }
    var input: [UInt8] = []
    input.reserveCapacity(256)
    let file: FileID = content.fileID
    for number in [file.generation.rawValue, file.inode.rawValue, content.plainVersion.rawValue, content.size] {
      withUnsafeBytes(of: number.bigEndian) { input.append(contentsOf: $0) }
    }
    input += content.stableContentID
    content.integrityRoot.withUnsafeBytes { input.append(contentsOf: $0) }
    for leaf in content.recordLeaves { leaf.digest.withUnsafeBytes { input.append(contentsOf: $0) } }
    input += content.inlineContent
    input += credential
    self.words = input.withUnsafeBytes { Digest32(hashing: $0) }.withUnsafeBytes { $0.loadUnaligned(as: Words.self) }
  }

  /// The text that clients get: hexadecimal digits.
  package var description: String { withUnsafeBytes(of: self.words) { Hex.text($0) } }
}

extension ContentPart {
  /// The token of a file with this content, unless it is a credential file.
  package var token: ContentToken { ContentToken(self) }
}

extension InodeRecord {
  package var contentToken: ContentToken { ContentToken(self.content.part, credential: self.credential) }
}
