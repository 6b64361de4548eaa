// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing
import Trust

@Suite("Recovery codes")
struct RecoveryCodeTests {
  /// The test vector of Schema/SealedFormat.md. It was computed with Python's hashlib and hmac.
  private static let text = "04002-0G30G-2GC1R-81450-P30D1-R7H04-8J2D7-28R9Q"
  private static let signing = "a63966e863a14e0125ddf46823e3da136d42ef5efdc95d5884e37eaeae35bac9"
  private static let agreement = "0cf59326ccaaf55b283a26431470d6a90aa80c13885aed4c1fc582847107a5cf"
  private static let alphabet = Array("0123456789ABCDEFGHJKMNPQRSTVWXYZ")

  private static func hex(_ bytes: [UInt8]) -> String { bytes.map { String(format: "%02x", Int($0)) }.joined() }

  @Test("The test vector has its text and its keys")
  func vector() throws {
    let code = try #require(RecoveryCode(secret: Array(UInt8(0)..<UInt8(20))))
    #expect(code.text == Self.text)
    let keys = try RecoveryCode(parsing: Self.text).keys()
    // In DER, the scalar is an octet string of 32 bytes.
    #expect(Self.hex(keys.signing.derRepresentation).contains("0420" + Self.signing))
    #expect(Self.hex(keys.agreement.derRepresentation).contains("0420" + Self.agreement))
    #expect(RecoveryCode() != RecoveryCode())
  }

  @Test("Each fault is named")
  func faults() {
    let cases: [(String, RecoveryCode.Fault)] = [
      ("", .length(missing: 40)), (String(Self.text.dropLast()), .length(missing: 1)),
      (Self.text + "00", .length(missing: -1)), ("/" + Self.text, .foreignCharacter),
      ("080020G30G2GC1R81450P30D1R7H048J2CH2433A", .unknownVersion),
    ]
    for (text, fault) in cases { #expect(throws: fault) { try RecoveryCode(parsing: text) } }
  }

  @Test("Case, spacing and look-alikes do not matter, and a wrong character is noticed")
  func typing() throws {
    var random = SeededRandom()
    let gaps = ["", "", " ", "-", "\t", "\r\n", " – ", "\u{a0}"]
    let lookAlikes: [Character: String] = ["0": "O", "1": "L", "V": "U"]
    for _ in 0..<200 {
      let secret = random.bytes(20)
      let code = try #require(RecoveryCode(secret: secret))
      var characters = Array(code.text).filter { $0 != "-" }
      var typed = ""
      for character in characters {
        let written: String = random.bool() ? String(character) : lookAlikes[character] ?? String(character)
        typed += random.bool() ? written : written.lowercased()
        typed += gaps[random.number(0...(gaps.count - 1))]
      }
      let parsed = try RecoveryCode(parsing: typed)
      #expect(parsed == code, "seed \(random.seed)")

      let place = random.number(0...39)
      let others = Self.alphabet.filter { $0 != characters[place] }
      characters[place] = others[random.number(0...30)]
      let (mistyped, noise) = (String(characters), String(decoding: random.bytes(60), as: UTF8.self))
      #expect(throws: RecoveryCode.Fault.mistyped, "seed \(random.seed)") { try RecoveryCode(parsing: mistyped) }
      #expect(throws: RecoveryCode.Fault.self, "seed \(random.seed)") { try RecoveryCode(parsing: noise) }
    }
  }

  @Test("A file with the code is a root key, but the code itself is no path")
  func files() throws {
    let scratch = try Scratch()
    let (file, root) = (scratch.path + "/note", try RecoveryCode(parsing: Self.text).keys().signing.verifyingKey)
    #expect(RootKeyFile.name(in: scratch.path, for: root) == nil)
    try Data("\u{feff}\(Self.text.lowercased())\r\n".utf8).write(to: URL(filePath: file))
    #expect(try RootKeyFile.load(from: file).signing.verifyingKey == root)
    #expect(RootKeyFile.name(in: scratch.path, for: root) == "note")
    #expect(RootKeyFile.name(in: scratch.path, for: SigningKey().verifyingKey) == nil)
    try Data(String(Self.text.dropLast()).utf8).write(to: URL(filePath: file))
    #expect(throws: KeyFileError.invalidCode(.length(missing: 1))) { try RootKeyFile.load(from: file) }
    #expect(throws: KeyFileError.codeAsArgument) { try RootKeyFile.load(from: Self.text) }
    #expect(RootKeyFile.displayName(of: Self.text) != Self.text)
    withExtendedLifetime(scratch) {}
  }
}
