// SPDX-License-Identifier: Apache-2.0

internal import SectorStore
package import Trust

/// A revocation as a cluster stores it. Its path and serial can be read without verifying the statement.
package struct StoredRevocation: Hashable, Sendable {
  package let path: TreePath
  package let serial: UInt64
  /// The encoding of a `TrustStatement`.
  let statement: [UInt8]

  /// The limit of ``bytes``, which must fit into a fact.
  static let byteCountMax: Int = 64 << 10
  private static let label: String = "blocktree/stored-revocation"

  /// Nil if the statement is not a revocation, or is too long.
  package init?(_ statement: TrustStatement) {
    guard let revocation = statement.revocation else { return nil }
    (self.path, self.serial, self.statement) = (revocation.path, revocation.serial, statement.bytes)
    if self.bytes.count > Self.byteCountMax { return nil }
  }

  init(bytes: [UInt8]) throws(TrustError) {
    var reader: CanonicalReader = try CanonicalReader(bytes, label: Self.label)
    let text: [UInt8] = try reader.bytes(countMax: TreePath.byteCountMax)
    guard let path = try? TreePath(parsing: text) else { throw .malformed }
    self.path = path
    self.serial = try reader.integer()
    self.statement = try reader.bytes(countMax: Self.byteCountMax)
    try reader.requireAtEnd()
  }

  /// `CanonicalWriter`'s encoding, version 1, of: path, serial, statement.
  var bytes: [UInt8] {
    var writer: CanonicalWriter = CanonicalWriter(label: Self.label)
    writer.write(bytes: self.path.bytes)
    writer.write(self.serial)
    writer.write(bytes: self.statement)
    return writer.bytes
  }

  var fact: Change.Fact {
    Change.Fact(
      key: StatementFacts.revocationPrefix + "\(Digest32(sha256: self.path.bytes)).\(self.serial)", value: self.bytes)
  }
}
