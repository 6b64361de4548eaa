// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import FoundationEssentials

/// The secret from which both root keys of a domain derive, in a form that users can write down.
///
/// `Schema/SealedFormat.md` specifies the format. It must never change, because codes on paper outlast every release.
package struct RecoveryCode: Hashable, Sendable {
  /// Why a text is not a code. A fault reveals nothing of the text.
  package enum Fault: Error, Hashable, Sendable, CustomStringConvertible {
    /// The number of missing characters; negative if the text is too long.
    case length(missing: Int)
    case foreignCharacter
    /// The checksum does not match.
    case mistyped
    case unknownVersion

    package var description: String {
      switch self {
      case .length(let missing) where missing > 0: "it lacks \(missing) of its 40 characters"
      case .length: "it has more than 40 characters"
      case .foreignCharacter: "it may have only letters, digits, hyphens and spaces"
      case .mistyped: "a character is wrong"
      case .unknownVersion: "its format is newer than this program"
      }
    }
  }

  private static let version: UInt8 = 1
  private static let secretByteCount: Int = 20
  private static let checksumByteCount: Int = 4
  private static let characterCount: Int = 40
  private static let groupSize: Int = 5

  private let secret: [UInt8]

  /// Creates a random code.
  package init() {
    // The kernel's generator, which is fit for secrets.
    var random: SystemRandomNumberGenerator = SystemRandomNumberGenerator()
    self.secret = (0..<Self.secretByteCount).map { (_: Int) -> UInt8 in random.next() }
  }

  /// Creates a code from 20 known bytes, for tests.
  package init?(secret: [UInt8]) {
    guard secret.count == Self.secretByteCount else { return nil }
    self.secret = secret
  }

  /// Parses typed text. Case, spaces, hyphens and look-alike characters do not matter.
  package init(parsing text: String) throws(Fault) {
    guard let symbols: [UInt8] = try? TypedBase32.symbols(parsing: text, limit: Self.characterCount) else {
      throw .foreignCharacter
    }
    guard symbols.count == Self.characterCount else { throw .length(missing: Self.characterCount - symbols.count) }
    let bytes: [UInt8] = TypedBase32.bytes(of: symbols)
    let body: [UInt8] = Array(bytes.dropLast(Self.checksumByteCount))
    guard bytes == body + Self.checksum(of: body) else { throw .mistyped }
    guard body.first == Self.version else { throw .unknownVersion }
    self.secret = Array(body.dropFirst())
  }

  /// The code in eight groups of five characters.
  package var text: String {
    let body: [UInt8] = [Self.version] + self.secret
    let groups: [Range<Int>] = stride(from: 0, to: Self.characterCount, by: Self.groupSize).map {
      (start: Int) -> Range<Int> in start..<(start + Self.groupSize)
    }
    return TypedBase32.text(of: TypedBase32.symbols(of: body + Self.checksum(of: body)), groups: groups)
  }

  /// Derives the root keys.
  package func keys() throws(TrustError) -> PrincipalKeys {
    let signing: P256.Signing.PrivateKey = try self.key("signing") { (scalar: [UInt8]) -> P256.Signing.PrivateKey? in
      try? P256.Signing.PrivateKey(rawRepresentation: scalar)
    }
    let agreement: P256.KeyAgreement.PrivateKey = try self.key("agreement") {
      (scalar: [UInt8]) -> P256.KeyAgreement.PrivateKey? in
      try? P256.KeyAgreement.PrivateKey(rawRepresentation: scalar)
    }
    return PrincipalKeys(signing: SigningKey(signing), agreement: AgreementPrivateKey(agreement))
  }

  /// The order of P-256's group, big-endian.
  private static let groupOrder: [UInt8] = [
    0xff, 0xff, 0xff, 0xff, 0x00, 0x00, 0x00, 0x00, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xbc, 0xe6, 0xfa,
    0xad, 0xa7, 0x17, 0x9e, 0x84, 0xf3, 0xb9, 0xca, 0xc2, 0xfc, 0x63, 0x25, 0x51,
  ]

  /// Uses the first candidate that is a valid scalar. One in 2^32 is not.
  private func key<Key>(_ purpose: String, _ make: ([UInt8]) -> Key?) throws(TrustError) -> Key {
    let label: [UInt8] = Array("blocktree/recovery/v1/\(purpose)".utf8)
    for counter in UInt8.min...UInt8.max {
      let info: [UInt8] = label + [counter]
      let candidate: SymmetricKey = HKDF<SHA256>.deriveKey(
        inputKeyMaterial: SymmetricKey(data: self.secret), info: info, outputByteCount: 32)
      let scalar: [UInt8] = candidate.withUnsafeBytes { Array($0) }
      guard scalar.lexicographicallyPrecedes(Self.groupOrder), scalar.contains(where: { $0 != 0 }) else { continue }
      guard let key: Key = make(scalar) else { break }
      return key
    }
    throw .cryptographicFailure
  }

  private static func checksum(of body: [UInt8]) -> [UInt8] {
    Array(Digest32(sha256: body).bytes.prefix(self.checksumByteCount))
  }
}
