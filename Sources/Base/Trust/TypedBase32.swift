// SPDX-License-Identifier: Apache-2.0

/// Douglas Crockford's base32, for codes that users read and type. A symbol is a value of five bits.
enum TypedBase32 {
  struct ForeignCharacter: Error {
    let character: Character
  }

  /// Digits and capitals without I, L, O and U, so that no two characters look alike.
  private static let alphabet: [Character] = Array("0123456789ABCDEFGHJKMNPQRSTVWXYZ")

  /// The value of each character that users may type, including look-alikes.
  private static let valuesByCharacter: [Character: UInt8] = {
    var values: [Character: UInt8] = Dictionary(uniqueKeysWithValues: zip(Self.alphabet, UInt8(0)...))
    for (typed, meant) in ["O": "0", "I": "1", "L": "1", "U": "V"] as [Character: Character] {
      values[typed] = values[meant]
    }
    return values
  }()

  /// Characters to ignore in typed text, including the dashes that word processors substitute for a hyphen.
  private static let separators: Set<Character> = ["-", "‐", "‑", "–", "—", "."]

  /// Parses typed text, and stops after more than `limit` symbols. Case, spaces, hyphens and look-alike characters do
  /// not matter.
  static func symbols(parsing text: String, limit: Int) throws(ForeignCharacter) -> [UInt8] {
    var symbols: [UInt8] = []
    for character in text.uppercased() where !character.isWhitespace && !Self.separators.contains(character) {
      guard let value: UInt8 = Self.valuesByCharacter[character] else { throw ForeignCharacter(character: character) }
      symbols.append(value)
      guard symbols.count <= limit else { break }
    }
    return symbols
  }

  /// Joins the groups, which are ranges of `symbols`, with hyphens.
  static func text(of symbols: [UInt8], groups: [Range<Int>]) -> String {
    let characters: [Character] = symbols.map { Self.alphabet[Int($0 & 31)] }
    return groups.map { (group: Range<Int>) -> String in String(characters[group]) }.joined(separator: "-")
  }

  static func symbols(of bytes: [UInt8]) -> [UInt8] { self.regroup(bytes, from: 8, to: 5) }

  static func bytes(of symbols: [UInt8]) -> [UInt8] { self.regroup(symbols, from: 5, to: 8) }

  /// Drops the last bits if they do not fill a value.
  private static func regroup(_ values: [UInt8], from inputBits: UInt32, to outputBits: UInt32) -> [UInt8] {
    let mask: UInt32 = (1 << outputBits) - 1
    var result: [UInt8] = []
    var pending: UInt32 = 0
    var pendingBits: UInt32 = 0
    for value in values {
      pending = (pending << inputBits) | UInt32(value)
      pendingBits += inputBits
      while pendingBits >= outputBits {
        pendingBits -= outputBits
        result.append(UInt8(truncatingIfNeeded: (pending >> pendingBits) & mask))
      }
    }
    return result
  }
}
