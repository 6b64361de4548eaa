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

  /// Douglas Crockford's alphabet: digits and capitals without I, L, O and U, so that no two characters look alike.
  private static let alphabet = Array("0123456789ABCDEFGHJKMNPQRSTVWXYZ")

  /// The value of each character that people may type, including look-alikes.
  private static let valuesByCharacter: [Character: UInt8] = {
    var values = Dictionary(uniqueKeysWithValues: zip(Self.alphabet, UInt8(0)...))
    for (typed, meant) in ["O": "0", "I": "1", "L": "1", "U": "V"] as [Character: Character] {
      values[typed] = values[meant]
    }
    return values
  }()

  /// Parses typed text. Case, spaces, hyphens and look-alike characters do not matter.
  package init(parsing text: String) throws(Fault) {
    var symbols: [UInt8] = []
    for character in text.uppercased() where !character.isWhitespace && !Self.separators.contains(character) {
      guard let value = Self.valuesByCharacter[character] else { throw .character(character) }
      symbols.append(value)
      guard symbols.count <= 4 * Self.characterCount else { break }
    }
    guard symbols.count == Self.characterCount else { throw .length(missing: Self.characterCount - symbols.count) }
    guard Self.checksum(of: symbols) == 0 else { throw .mistyped }
    // 16 symbols of 5 bits are 10 bytes.
    var (bytes, pending, pendingBits): ([UInt8], UInt32, UInt32) = ([], 0, 0)
    for symbol in symbols.dropLast() {
      pending = pending << 5 | UInt32(symbol)
      pendingBits += 5
      guard pendingBits >= 8 else { continue }
      pendingBits -= 8
      bytes.append(UInt8(truncatingIfNeeded: pending >> pendingBits))
    }
    self.secret = bytes
  }

  /// Characters to ignore in typed text, including the dashes that word processors substitute for a hyphen.
  private static let separators: Set<Character> = ["-", "‐", "‑", "–", "—", "."]

  /// The code in groups: `K7QM-4XRP-9WTN-2HVCT`.
  package var text: String {
    var (symbols, pending, pendingBits): ([UInt8], UInt32, UInt32) = ([], 0, 0)
    for byte in self.secret {
      pending = pending << 8 | UInt32(byte)
      pendingBits += 8
      while pendingBits >= 5 {
        pendingBits -= 5
        symbols.append(UInt8(truncatingIfNeeded: pending >> pendingBits & 31))
      }
    }
    // The check character makes the remainder zero.
    symbols.append(Self.checksum(of: symbols + [0]))
    let characters = symbols.map { Self.alphabet[Int($0)] }
    return [0..<4, 4..<8, 8..<12, 12..<17].map { String(characters[$0]) }.joined(separator: "-")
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
