// SPDX-License-Identifier: Apache-2.0

internal import SectorStore
internal import Trust

/// The facts that store a cluster's revocations and its CA reset. Nothing here is verified.
struct StatementFacts: Sendable {
  static let prefix: String = "statement."
  /// The digest of the path and the serial follow.
  static let revocationPrefix: String = "statement.revocation."
  /// The number of a chunk follows, because a reset can be too long for one fact.
  private static let resetPrefix: String = "statement.reset."
  private static let chunkByteCount: Int = 64 << 10
  private static let chunkCount: Int = TrustStatement.byteCountMax / StatementFacts.chunkByteCount

  /// By the key of the fact. Includes those whose credentials are still valid.
  private(set) var revocations: [String: StoredRevocation] = [:]
  private var chunks: [String: [UInt8]] = [:]

  /// Ignores values that it cannot decode; the store detects damage.
  mutating func note(_ fact: Change.Fact) {
    if fact.key.hasPrefix(Self.revocationPrefix) {
      self.revocations[fact.key] = try? StoredRevocation(bytes: fact.value)
    } else if fact.key.hasPrefix(Self.resetPrefix) {
      self.chunks[fact.key] = fact.value
    }
  }

  /// The encoding of the reset; empty for none.
  var reset: [UInt8] {
    (0..<Self.chunkCount).flatMap { (number: Int) -> [UInt8] in self.chunks["\(Self.resetPrefix)\(number)"] ?? [] }
  }

  /// The facts that replace the reset. They must be written in one change.
  static func facts(reset bytes: [UInt8]) -> [Change.Fact] {
    (0..<Self.chunkCount).map { (number: Int) -> Change.Fact in
      let chunk: ArraySlice<UInt8> = bytes.dropFirst(number * Self.chunkByteCount).prefix(Self.chunkByteCount)
      return Change.Fact(key: "\(Self.resetPrefix)\(number)", value: Array(chunk))
    }
  }
}
