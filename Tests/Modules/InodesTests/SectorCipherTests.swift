// SPDX-License-Identifier: Apache-2.0

import Crypto
import Foundation
import Inodes
import TestSupport
import Testing
import Trust

@Suite("Sealed sectors")
struct SectorCipherTests {
  let key = FileKey.random()
  let contentID = [UInt8](repeating: 9, count: 16)

  var cipher: SectorCipher { SectorCipher(key: self.key, contentID: self.contentID) }

  private func open(_ cipher: SectorCipher, _ sealed: ArraySlice<UInt8>, _ leaf: Leaf, at index: UInt64) throws
    -> [UInt8]
  {
    var plain: [UInt8] = []
    try cipher.open(Array(sealed), leaf: leaf, at: index, range: 0..<4_096, into: &plain)
    return plain
  }

  @Test("A sector opens to its original data, padded with zeros")
  func roundTrip() throws {
    var generator = SeededRandom(seed: 1)
    let plain = generator.bytes(3 * 4_096 + 17)
    let (leaves, run) = try self.cipher.seal(plain[...], from: 5, sectorSize: 4_096)
    #expect(leaves.count == 4)
    #expect(run.start == 5)
    #expect(run.ciphertext.count == 4 * 4_096)
    #expect(run.digests == leaves.map(\.digest))
    #expect(SealedSectors(start: 5, bytes: run.ciphertext, sectorSize: 4_096).digests == run.digests)
    var opened: [UInt8] = []
    for (number, leaf) in leaves.enumerated() {
      opened += try self.open(
        self.cipher, run.ciphertext[number * 4_096..<(number + 1) * 4_096], leaf, at: 5 + UInt64(number))
    }
    #expect(opened == plain + [UInt8](repeating: 0, count: 4 * 4_096 - plain.count))
    var part: [UInt8] = []
    try self.cipher.open(run.ciphertext[0..<4_096], leaf: leaves[0], at: 5, range: 100..<200, into: &part)
    #expect(part == Array(plain[100..<200]))
    // Sealing the same data twice gives different bytes.
    #expect(try self.cipher.seal(plain[...], from: 5, sectorSize: 4_096).run.ciphertext != run.ciphertext)
  }

  @Test("Sealed bytes are AES-256-GCM as swift-crypto computes it, each with a nonce of its own")
  func standardCipher() throws {
    var generator = SeededRandom(seed: 2)
    let key = SymmetricKey(data: self.key.bytes)
    func associated(_ index: UInt64) -> [UInt8] {
      self.contentID + withUnsafeBytes(of: index.bigEndian) { Array($0) } + [0, 0, 0, 1]
    }
    let plain = generator.bytes(8 * 4_096)
    let (leaves, run) = try self.cipher.seal(plain[...], from: 0, sectorSize: 4_096)
    var nonces: Set<[UInt8]> = []
    for (number, leaf) in leaves.enumerated() {
      var encoded = [UInt8](repeating: 0, count: Leaf.byteCount)
      leaf.encode(into: &encoded, at: 0)
      let range = number * 4_096..<(number + 1) * 4_096
      let box = try AES.GCM.seal(
        plain[range], using: key, nonce: .init(data: encoded[4..<16]), authenticating: associated(UInt64(number)))
      #expect(Array(box.ciphertext) == Array(run.ciphertext[range]))
      #expect(Array(box.tag) == Array(encoded[16..<32]))
      #expect(leaf.digest.bytes == Array(SHA256.hash(data: box.ciphertext)))
      nonces.insert(Array(encoded[4..<16]))
    }
    #expect(nonces.count == leaves.count)
    for count in [0, 1, 15, 16, 17, 1_000] {
      let (value, field) = (generator.bytes(count), SectorCipher.SealedField.inlineContent)
      let sealed = try self.cipher.seal(value, as: field)
      let box = try AES.GCM.seal(
        value, using: key, nonce: .init(data: sealed[..<12]), authenticating: associated(field.rawValue))
      #expect(Array(sealed[12...]) == Array(box.tag) + Array(box.ciphertext))
      #expect(try self.cipher.open(sealed, as: field) == value)
    }
  }

  @Test("A sector that does not open adds nothing to the bytes that were read before")
  func failedOpening() throws {
    let (leaves, run) = try self.cipher.seal([1, 2, 3], from: 0, sectorSize: 4_096)
    var plain: [UInt8] = [7]
    #expect(throws: IntegrityError.sectorMismatch(index: 1)) {
      try self.cipher.open(run.ciphertext, leaf: leaves[0], at: 1, range: 0..<3, into: &plain)
    }
    try self.cipher.open(run.ciphertext, leaf: leaves[0], at: 0, range: 1..<3, into: &plain)
    #expect(plain == [7, 2, 3])
  }

  @Test("A sector does not open at another position, for another file, epoch or key, or with a changed bit")
  func refusals() throws {
    var generator = SeededRandom(seed: 2)
    let plain = generator.bytes(2 * 4_096)
    let (leaves, run) = try self.cipher.seal(plain[...], from: 0, sectorSize: 4_096)
    let first = run.ciphertext[0..<4_096]
    let second = run.ciphertext[4_096...]
    #expect(try self.open(self.cipher, first, leaves[0], at: 0) == Array(plain[0..<4_096]))
    func expectRefused(_ what: Comment, _ body: () throws -> [UInt8]) {
      #expect(throws: IntegrityError.self, what) { try body() }
    }
    expectRefused("swapped within the file") { try self.open(self.cipher, second, leaves[1], at: 0) }
    expectRefused("the leaf of another") { try self.open(self.cipher, first, leaves[1], at: 0) }
    expectRefused("another file") {
      try self.open(SectorCipher(key: self.key, contentID: generator.bytes(16)), first, leaves[0], at: 0)
    }
    let later = try #require(FileKey(bytes: self.key.bytes, epoch: 2))
    expectRefused("another epoch") {
      try self.open(SectorCipher(key: later, contentID: self.contentID), first, leaves[0], at: 0)
    }
    expectRefused("another key") {
      try self.open(SectorCipher(key: .random(), contentID: self.contentID), first, leaves[0], at: 0)
    }
    expectRefused("a hole") { try self.open(self.cipher, first, .hole, at: 0) }
    expectRefused("cut off") { try self.open(self.cipher, first.dropLast(), leaves[0], at: 0) }
    for _ in 0..<50 {
      var bytes = Array(first)
      bytes[Int.random(in: 0..<4_096, using: &generator)] ^= 1 << UInt8.random(in: 0..<8, using: &generator)
      expectRefused("a bit of the sector") { try self.open(self.cipher, bytes[...], leaves[0], at: 0) }
      var leaf = [UInt8](repeating: 0, count: Leaf.byteCount)
      leaves[0].encode(into: &leaf, at: 0)
      // Change the epoch, nonce or tag. The tree protects the digest.
      leaf[Int.random(in: 0..<32, using: &generator)] ^= 1 << UInt8.random(in: 0..<8, using: &generator)
      if let changed = try? Leaf(encoded: leaf[...]) {
        expectRefused("a bit of the leaf") { try self.open(self.cipher, first, changed, at: 0) }
      }
    }
  }

  @Test("Small values of a record open only in their own role")
  func parts() throws {
    let sealed = try self.cipher.seal([1, 2, 3], as: .inlineContent)
    #expect(try self.cipher.open(sealed, as: .inlineContent) == [1, 2, 3])
    #expect(try self.cipher.open(self.cipher.seal([], as: .extendedAttributes), as: .extendedAttributes) == [])
    #expect(throws: IntegrityError.malformed) { try self.cipher.open(sealed, as: .extendedAttributes) }
    #expect(throws: IntegrityError.malformed) { try self.cipher.open(Array(sealed.dropLast()), as: .inlineContent) }
    #expect(throws: IntegrityError.malformed) { try self.cipher.open([], as: .inlineContent) }
    #expect(throws: IntegrityError.malformed) {
      try self.cipher.open([UInt8](repeating: 0, count: 28), as: .earlierKey)
    }
  }

  @Test("Keys never appear in printed text")
  func secrecy() throws {
    let key = try #require(FileKey(bytes: [UInt8](repeating: 0xAB, count: 32), epoch: 3))
    var dumped = ""
    dump(key, to: &dumped)
    #expect(!"\(key) \(String(reflecting: key)) \(dumped)".lowercased().contains("ab, ab"))
    #expect("\(key)" == "FileKey(epoch: 3)")
    #expect(FileKey(bytes: [1], epoch: 1) == nil)
    for epoch in [0, UInt32.max] { #expect(FileKey(bytes: [UInt8](repeating: 1, count: 32), epoch: epoch) == nil) }
  }
}
