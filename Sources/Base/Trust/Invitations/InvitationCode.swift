// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import FoundationEssentials

/// A secret that two people share so that one of them gets a credential from the other: 80 random bits, shown on one
/// machine and typed on the other.
///
/// An eavesdropper or a man in the middle can neither join with the messages nor learn the code from them. The messages
/// carry only the invitation's id and HMACs with keys derived from the code. To guess the code, an attacker must try
/// 2^80 codes against a recorded message, in the few minutes for which the code is valid. A password chosen by people
/// would need a PAKE; a random code of this length does not. A code that is found later is useless: no secret is
/// encrypted with it, and the invitation has expired.
package struct InvitationCode: Hashable, Sendable {
  /// The sender of a message.
  package enum Side: String, Hashable, Sendable {
    case joiner
    case inviter
  }

  /// Why a text is not a code.
  package enum Fault: Error, Hashable, Sendable {
    /// The number of missing characters; negative if the text is too long.
    case length(missing: Int)
    /// This character does not occur in codes.
    case character(Character)
    /// A character is wrong, or two characters are swapped.
    case mistyped
  }

  static let byteCount = 10
  /// Length of the text without separators: 16 characters for the bits, and a check character.
  static let characterCount = 17
  package static let idByteCount = 16
  package static let proofByteCount = 32

  private let secret: [UInt8]

  /// Creates a random code.
  package init() {
    // The kernel's generator, which is fit for secrets.
    var random = SystemRandomNumberGenerator()
    self.secret = (0..<Self.byteCount).map { _ in random.next() }
  }

  /// Creates a code from known bytes, for tests.
  ///
  /// - Parameter secret: 10 bytes.
  package init?(secret: [UInt8]) {
    guard secret.count == Self.byteCount else { return nil }
    self.secret = secret
  }

  // MARK: Text

  /// Parses typed text. Case, spaces, hyphens and look-alike characters do not matter.
  package init(parsing text: String) throws(Fault) {
    let symbols: [UInt8]
    do throws(TypedBase32.ForeignCharacter) {
      symbols = try TypedBase32.symbols(parsing: text, limit: 4 * Self.characterCount)
    } catch {
      throw .character(error.character)
    }
    guard symbols.count == Self.characterCount else { throw .length(missing: Self.characterCount - symbols.count) }
    guard Self.checksum(of: symbols) == 0 else { throw .mistyped }
    self.secret = TypedBase32.bytes(of: Array(symbols.dropLast()))
  }

  /// The code in groups: `K7QM-4XRP-9WTN-2HVCT`.
  package var text: String {
    let symbols: [UInt8] = TypedBase32.symbols(of: self.secret)
    // The check character makes the remainder zero.
    let check: UInt8 = Self.checksum(of: symbols + [0])
    return TypedBase32.text(of: symbols + [check], groups: [0..<4, 4..<8, 8..<12, 12..<17])
  }

  /// The check value: the symbols are coefficients of a polynomial over the field of 32 elements, evaluated at a point
  /// whose first 31 powers differ. It is zero for a valid code. One wrong symbol or two swapped ones are always
  /// detected; of other mistakes, one in 32 is missed.
  private static func checksum(of symbols: [UInt8]) -> UInt8 {
    symbols.reduce(0) { sum, symbol in
      // Times x, modulo x^5 + x^2 + 1.
      let product = sum << 1
      return (product & 32 == 0 ? product : product ^ 0b100101) ^ symbol
    }
  }

  // MARK: Derived values

  /// Identifies the invitation at the processes that forward its messages. It reveals nothing about the code or the
  /// keys.
  package var id: [UInt8] { self.derivedKey("id", byteCount: Self.idByteCount).withUnsafeBytes { Array($0) } }

  /// Proves that the sender of `content` knows the code.
  ///
  /// - Parameter question: the joiner's message that this one answers; nil for all messages of the joiner.
  package func proof(by side: Side, of content: [UInt8], answering question: [UInt8]? = nil) -> [UInt8] {
    Array(HMAC<SHA256>.authenticationCode(for: Self.hmacInput(content, question), using: self.key(of: side)))
  }

  /// Whether `proof` is valid; see ``proof(by:of:answering:)``. Takes the same time for wrong and right proofs.
  package func isProof(
    _ proof: [UInt8], by side: Side, of content: [UInt8], answering question: [UInt8]? = nil
  ) -> Bool {
    HMAC<SHA256>.isValidAuthenticationCode(
      proof, authenticating: Self.hmacInput(content, question), using: self.key(of: side))
  }

  private static func hmacInput(_ content: [UInt8], _ question: [UInt8]?) -> [UInt8] {
    (question.map { Digest32(sha256: $0).bytes } ?? []) + content
  }

  private func key(of side: Side) -> SymmetricKey { self.derivedKey(side.rawValue, byteCount: 32) }

  private func derivedKey(_ purpose: String, byteCount: Int) -> SymmetricKey {
    HKDF<SHA256>.deriveKey(
      inputKeyMaterial: SymmetricKey(data: self.secret), info: Array("blocktree/invitation/\(purpose)".utf8),
      outputByteCount: byteCount)
  }
}
