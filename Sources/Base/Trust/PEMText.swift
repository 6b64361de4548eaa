// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import SwiftASN1

/// Reads the PEM blocks in a text that a user has copied through mail, a chat or an editor.
///
/// Only the characters of base64 count, as in MIME, and dashes of any kind separate the parts. So line breaks, spaces
/// and marks for quoted lines do not matter. Other text and other blocks are ignored.
package struct PEMText {
  package static let byteCountMax: Int = 4 << 20

  private let parts: [Data]

  package init(_ text: String) throws(PEMFault) {
    guard text.utf8.count <= Self.byteCountMax else { throw .tooLarge }
    let dash: UInt8 = UInt8(ascii: "-")
    let kept: [UInt8] = text.unicodeScalars.compactMap { (scalar: Unicode.Scalar) -> UInt8? in
      switch scalar {
      case "A"..."Z", "a"..."z", "0"..."9", "+", "/", "=": UInt8(ascii: scalar)
      default: scalar.properties.isDash ? dash : nil
      }
    }
    self.parts = kept.split(separator: dash).map { Data($0) }
  }

  /// The kind of some block in the text, even of an incomplete one.
  var anyLabel: PEMLabel? {
    PEMLabel.allCases.first { self.parts.contains($0.marker("BEGIN")) || self.parts.contains($0.marker("END")) }
  }

  /// Decodes all blocks of one kind, at least one. Skips repeated blocks, as in a quoting reply.
  ///
  /// - Parameter decode: gets the contents in their order.
  func decodeAll<Value>(_ label: PEMLabel, with decode: ([[UInt8]]) throws -> Value) throws(PEMFault) -> Value {
    let contents: [[UInt8]] = try self.contents(label)
    do { return try decode(contents) } catch {
      throw error as? TrustError == .unknownVersion ? PEMFault.refused(.unknownVersion) : PEMFault.damaged(label)
    }
  }

  /// Decodes the only block of one kind.
  package func decode<Value>(_ label: PEMLabel, with decode: ([UInt8]) throws -> Value) throws(PEMFault) -> Value {
    guard try self.contents(label).count == 1 else { throw .several(label) }
    return try self.decodeAll(label) { try decode($0[0]) }
  }

  private func contents(_ label: PEMLabel) throws(PEMFault) -> [[UInt8]] {
    let (begin, end): (Data, Data) = (label.marker("BEGIN"), label.marker("END"))
    var contents: [[UInt8]] = []
    var seen: Set<Data> = []
    var rest: ArraySlice<Data> = self.parts[...]
    while let part = rest.popFirst() {
      guard part != end else { throw .lacksLine("BEGIN", label) }
      guard part == begin else { continue }
      guard let body = rest.popFirst(), rest.popFirst() == end else { throw .lacksLine("END", label) }
      guard let content = Data(base64Encoded: body) else { throw .damaged(label) }
      if seen.insert(content).inserted { contents.append(Array(content)) }
    }
    guard !contents.isEmpty else { throw .missing(label, found: self.anyLabel) }
    return contents
  }
}

/// The kinds of PEM blocks that Blocktree writes and reads.
package enum PEMLabel: String, CaseIterable, Sendable {
  case request = "BLOCKTREE CREDENTIAL REQUEST"
  case joinPackage = "BLOCKTREE JOIN PACKAGE"
  case signingKey = "PRIVATE KEY"
  case agreementKey = "BLOCKTREE AGREEMENT PRIVATE KEY"
  case certificate = "CERTIFICATE"

  /// The block with this content, and a final line end.
  package func block(_ content: [UInt8]) -> String {
    PEMDocument(type: self.rawValue, derBytes: content).pemString + "\n"
  }

  fileprivate func marker(_ word: String) -> Data { Data((word + self.rawValue).utf8.filter { $0 != 0x20 }) }

  fileprivate var noun: String {
    switch self {
    case .request: "request"
    case .joinPackage: "join package"
    case .signingKey, .agreementKey: "private key"
    case .certificate: "certificate"
    }
  }
}

/// Why a ``PEMText`` does not have the expected blocks.
package enum PEMFault: Error, Hashable, Sendable {
  case tooLarge
  case missing(PEMLabel, found: PEMLabel?)
  /// A block lacks its line with this word.
  case lacksLine(String, PEMLabel)
  case several(PEMLabel)
  case damaged(PEMLabel)
  /// A block is intact, but its content cannot be used.
  case refused(TrustError)

  /// The cause and the remedy, as a clause.
  package var sentence: String {
    switch self {
    case .tooLarge: "it is larger than \(PEMText.byteCountMax >> 20) MiB"
    case .missing(let label, let found?) where found.noun != label.noun: "it is a \(found.noun), not a \(label.noun)"
    case .missing(let label, _): "it has no block that starts with -----BEGIN \(label.rawValue)-----"
    case .lacksLine(let word, let label): "it lacks the line -----\(word) \(label.rawValue)-----; copy all lines again"
    case .several(let label): "it has several different \(label.noun)s; keep only one"
    case .damaged(let label): "the \(label.noun) is damaged, as if a line were missing or changed; copy all lines again"
    case .refused(let error): error.sentence
    }
  }
}
