// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import BlocktreeClient

@Suite("File names that are not UTF-8")
struct LocalNameEncodingTests {
  @Test("Valid text is unchanged, and each other byte is stored as one character")
  func stored() {
    #expect(LocalNameEncoding.stored("résumé.txt".utf8) == "résumé.txt")
    #expect(LocalNameEncoding.stored([0x72, 0xE9, 0x73]) == "r\u{EFE9}s")
    #expect(LocalNameEncoding.stored([0xC3, 0xA9, 0xE9]) == "é\u{EFE9}")
    // The first two bytes of a character of three bytes, then another character.
    #expect(LocalNameEncoding.stored([0xE2, 0x82, 0x61]) == "\u{EFE2}\u{EF82}a")
    #expect(LocalNameEncoding.bytes("r\u{EFE9}s") == [0x72, 0xE9, 0x73])
  }

  @Test("A name that contains such characters for other reasons is unchanged")
  func foreign() {
    // The corresponding bytes would be "é", which is valid text and would be stored as "é".
    #expect(LocalNameEncoding.bytes("\u{EFC3}\u{EFA9}") == Array("\u{EFC3}\u{EFA9}".utf8))
  }

  @Test("Any bytes are restored exactly", arguments: Seeds.first(20))
  func roundTrip(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    let pieces: [[UInt8]] = [
      [0x61], [0xE9], [0xC3, 0xA9], [0xEE, 0xBE, 0x80], [0xEF, 0xBF, 0xBF], [0xF0, 0x9F], [0x80],
    ]
    for _ in 0..<500 {
      var name: [UInt8] = []
      for _ in 0..<Int.random(in: 0...12, using: &random) {
        name +=
          Bool.random(using: &random)
          ? pieces.randomElement(using: &random) ?? [] : [UInt8.random(in: 1...255, using: &random)]
      }
      #expect(LocalNameEncoding.bytes(LocalNameEncoding.stored(name)) == name, "\(name) \(Seeds.again(seed))")
    }
  }
}
