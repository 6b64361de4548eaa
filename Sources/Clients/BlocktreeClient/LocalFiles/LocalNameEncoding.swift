// SPDX-License-Identifier: Apache-2.0

/// Converts local file names that are not valid UTF-8 to names in the domain, and back.
///
/// Linux names are bytes, but names in the domain are text. Each byte that is not part of valid UTF-8 becomes one
/// character from U+EF80 to U+EFFF, with the byte's value in the last seven bits. Other programs also use this private
/// range for raw bytes. If a local name already contains such characters, their bytes are converted one by one, so that
/// every name is restored exactly.
package enum LocalNameEncoding {
  /// The character for the byte 0x80.
  private static let firstRawByteScalar: UInt32 = 0xEF80

  /// The domain's name for a local name. ASCII and nearly all UTF-8 names do not change.
  package static func stored(_ bytes: some Collection<UInt8>) -> String {
    var stored = String.UnicodeScalarView()
    var decoder = Unicode.UTF8.ForwardParser()
    var iterator = bytes.makeIterator()
    while true {
      switch decoder.parseScalar(from: &iterator) {
      case .emptyInput:
        return String(stored)
      case .error:
        // Convert the whole name again, so that valid characters between two errors are kept.
        return Self.escapingRawBytes(Array(bytes))
      case .valid(let encoded):
        let scalar = Unicode.UTF8.decode(encoded)
        if Self.isRaw(scalar) { return Self.escapingRawBytes(Array(bytes)) }
        stored.append(scalar)
      }
    }
  }

  /// The bytes of the local name for a name in the domain.
  ///
  /// A name with characters from U+EF80 to U+EFFF that ``stored(_:)`` cannot have created is returned unchanged.
  package static func bytes(_ stored: String) -> [UInt8] {
    guard stored.unicodeScalars.contains(where: Self.isRaw) else { return Array(stored.utf8) }
    var bytes: [UInt8] = []
    for scalar in stored.unicodeScalars {
      if Self.isRaw(scalar) {
        bytes.append(0x80 | UInt8(truncatingIfNeeded: scalar.value - Self.firstRawByteScalar))
      } else {
        bytes.append(contentsOf: UTF8.encode(scalar) ?? UTF8.encodedReplacementCharacter)
      }
    }
    return Self.stored(bytes).utf8.elementsEqual(stored.utf8) ? bytes : Array(stored.utf8)
  }

  /// Undoes ``stored(_:)`` for a command-line argument whose bytes are valid UTF-8. So names can be copied from JSON
  /// output, which contains them unchanged.
  package static func decodeArgument(_ argument: String) -> String {
    String(validating: self.bytes(argument), as: UTF8.self) ?? argument
  }

  /// The byte that a character represents; nil for ordinary characters.
  package static func rawByte(_ scalar: Unicode.Scalar) -> UInt8? {
    self.isRaw(scalar) ? 0x80 | UInt8(truncatingIfNeeded: scalar.value - self.firstRawByteScalar) : nil
  }

  private static func isRaw(_ scalar: Unicode.Scalar) -> Bool { (0xEF80...0xEFFF).contains(scalar.value) }

  private static func escapingRawBytes(_ bytes: [UInt8]) -> String {
    var stored = String.UnicodeScalarView()
    var position = 0
    while position < bytes.count {
      if let (scalar, count) = Self.scalar(at: position, of: bytes), !Self.isRaw(scalar) {
        stored.append(scalar)
        position += count
      } else {
        // The byte is at least 0x80, because ASCII is always valid.
        if let raw = Unicode.Scalar(Self.firstRawByteScalar + UInt32(bytes[position] & 0x7F)) { stored.append(raw) }
        position += 1
      }
    }
    return String(stored)
  }

  /// The character at a position, and its length in bytes; nil if there is no valid one.
  private static func scalar(at position: Int, of bytes: [UInt8]) -> (Unicode.Scalar, count: Int)? {
    var decoder = Unicode.UTF8.ForwardParser()
    var iterator = bytes[position...].prefix(4).makeIterator()
    guard case .valid(let encoded) = decoder.parseScalar(from: &iterator) else { return nil }
    return (Unicode.UTF8.decode(encoded), encoded.count)
  }
}
