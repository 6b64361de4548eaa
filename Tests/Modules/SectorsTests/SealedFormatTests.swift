// SPDX-License-Identifier: Apache-2.0

import Crypto
import Foundation
import Inodes
import Sectors
import TestDomains
import TestSupport
import Testing
import Trust

/// Stored data and other programs depend on these formats. If a test fails, correct the code, not the vectors.
@Suite("The test vectors of the sealed format")
struct SealedFormatTests {
  private let vectors: Vector
  private let keys: PrincipalKeys
  private let user: VerifiedCredential
  private let process: VerifiedCredentialFile
  private let record: InodeRecord

  init() throws {
    let data = try Data(contentsOf: Built.package.appending(path: "docs/sealed-format.json"))
    self.vectors = Vector(value: try JSONSerialization.jsonObject(with: data))
    let profile = self.vectors["profile"]
    let verifier = ChainVerifier(root: try RootCertificate(pemRepresentation: profile["root_pem"].text))
    self.keys = try PrincipalKeys(pemRepresentation: profile["key_pem"].text)
    self.user = try verifier.verifyAsOfIssue(CertificateChain(pemRepresentation: profile["credential_pem"].text))
    let file = try CredentialFile(bytes: self.vectors["credential_file"]["file"].bytes)
    self.process = try file.verifyAsOfIssue(with: verifier)
    self.record = try InodeRecord(serialized: self.vectors["record"]["serialized"].bytes)
  }

  @Test("the profile, the credential file and the TLS names")
  func identities() throws {
    let (profile, file) = (self.vectors["profile"], self.vectors["credential_file"])
    #expect(try profile["path"].text == self.user.path.description)
    #expect(try profile["domain"].bytes == self.user.domain.digest.bytes)
    #expect(try profile["domain_id"].text == self.user.domain.description)
    #expect(try profile["key_id"].bytes == self.keys.signing.verifyingKey.keyID.bytes)
    #expect(try profile["chain_digest"].bytes == self.user.chainDigest.bytes)
    #expect(try file["path"].text == self.process.credential.path.description)
    #expect(try file["chain_digest"].bytes == self.process.credential.chainDigest.bytes)
    #expect(file["services"].value as? [String] == self.process.services.map(\.name))
    #expect(file["addresses"].value as? [String] == self.process.addresses.map(\.description))
    for vector in try self.vectors["tls_names"].items {
      let place = DomainPath(domain: self.user.domain, path: path(try vector["path"].text))
      #expect(try vector["uri"].text == place.uri)
      #expect(try vector["name"].text == place.dnsName)
    }
  }

  @Test("single signatures and batches")
  func signatures() throws {
    for batch in try self.vectors["signatures"].items {
      let purpose = try #require(SigningPurpose(rawValue: try batch["purpose"].text))
      for (hash, encoded) in try zip(batch["digests"].items, batch["encoded"].items) {
        let digest = try #require(Digest32(bytes: try hash.bytes))
        let signature = try BatchSignature(bytes: encoded.bytes)
        #expect(signature.isValid(digest: digest, purpose: purpose, key: self.user.verifyingKey, cache: nil))
        let raw = try P256.Signing.ECDSASignature(rawRepresentation: signature.bytes.suffix(64))
        #expect(self.user.verifyingKey.key.isValidSignature(raw, for: try batch["message"].bytes))
      }
    }
  }

  @Test("the record's parts, its acceptance and its receipt")
  func signedRecord() throws {
    func isSigned<Part>(_ part: Signed<Part>) -> Bool {
      part.signerChainDigest == self.user.chainDigest
        && part.signature.isValid(digest: part.digest, purpose: Part.purpose, key: self.user.verifyingKey, cache: nil)
    }
    #expect(isSigned(self.record.content) && isSigned(self.record.attributes) && isSigned(self.record.links))
    let (digest, member) = (self.record.acceptanceDigest, self.process.credential)
    #expect(try self.vectors["record"]["acceptance_digest"].bytes == digest.bytes)
    let acceptance = try #require(self.record.acceptance)
    #expect(acceptance.signerChainDigest == member.chainDigest)
    #expect(acceptance.signature.isValid(digest: digest, purpose: .acceptance, key: member.verifyingKey, cache: nil))

    let vector = self.vectors["receipt"]
    let receipt = try CommitReceipt(
      records: [self.record], logIndex: vector["log_index"].number,
      members: vector["members"].items.map { path(try $0.text) }, acceptancesDigest: Digest32(sha256: digest.bytes))
    #expect(try vector["digest"].bytes == receipt.digest.bytes)
    let signature = try BatchSignature(bytes: vector["encoded"].bytes)
    #expect(signature.isValid(digest: receipt.digest, purpose: .receipt, key: member.verifyingKey, cache: nil))
  }

  @Test("the readcap")
  func readcap() throws {
    let (vector, file) = (self.vectors["readcap"], self.record.fileID)
    let readcap = try #require(self.record.attributes.part.readcaps.first)
    #expect(readcap.recipientKeyID == Digest32(sha256: self.keys.agreement.publicKey.x963Representation))
    let context = ReadcapContext(
      domain: self.user.domain, generation: file.generation.rawValue, inode: file.inode.rawValue, epoch: readcap.epoch,
      recipient: readcap.principal)
    let key = try ReadcapCiphertext(bytes: readcap.sealedKey).open(with: self.keys.agreement, context: context)
    #expect(try SymmetricKey(data: vector["key"].bytes) == key)
    var recipient = try HPKE.Recipient(
      privateKey: self.keys.agreement.key, ciphersuite: .P256_SHA256_AES_GCM_256, info: Data(vector["info"].bytes),
      encapsulatedKey: Data(readcap.sealedKey[1..<66]))
    let opened = try recipient.open(readcap.sealedKey[66...], authenticating: vector["aad"].bytes)
    #expect(SymmetricKey(data: opened) == key)
  }

  @Test("the tree, sectors of two epochs, and small values")
  func content() throws {
    let content = self.record.content.part
    let key = try #require(FileKey(bytes: try self.vectors["readcap"]["key"].bytes, epoch: content.keyEpoch))
    let cipher = SectorCipher(keys: try FileKeys(key, content: content), contentID: content.stableContentID)
    var tree = IntegrityTree(content)
    for node in try self.vectors["nodes"].items {
      let position = try TreeNodePosition(level: Int(node["level"].number), index: node["index"].number)
      try tree.insert(node["bytes"].block, at: position)
    }
    #expect(tree.missing(for: 0..<content.sectorCount).isEmpty)
    for sector in try self.vectors["sectors"].items {
      let (index, encoded) = try (sector["index"].number, sector["leaf"].bytes)
      let leaf = try tree.leaf(at: index)
      #expect(try Leaf(encoded: encoded[...]) == leaf)
      let sealed = try AES.GCM.seal(
        sector["plain"].block, using: SymmetricKey(data: sector["key"].bytes),
        nonce: AES.GCM.Nonce(data: encoded[4..<16]), authenticating: sector["aad"].bytes)
      #expect(Digest32(sha256: sealed.ciphertext) == leaf.digest)
      var plain: [UInt8] = []
      try cipher.open(sealed.ciphertext, leaf: leaf, at: index, range: 0..<content.sectorSize, into: &plain)
      #expect(try sector["plain"].block == plain)
    }
    let small = self.vectors["small_values"]
    let attributes = try cipher.open(self.record.attributes.part.extendedAttributes, as: .extendedAttributes)
    #expect(try small["extended_attributes"].bytes == attributes)
    let target = try cipher.open(small["inline_content"].bytes, as: .inlineContent)
    #expect(try Array(small["target"].text.utf8) == target)
  }

  @Test("a small directory, and a large one during its conversion")
  func directories() throws {
    func check(_ entry: DirectoryEntry?, _ lookup: Vector) throws {
      guard let entry else { return #expect(lookup["inode"].value == nil) }
      #expect(try lookup["inode"].number == entry.fileID.inode.rawValue)
      #expect(try lookup["key"].bytes == entry.key?.bytes)
    }
    let (small, large) = (self.vectors["small_directory"], self.vectors["large_directory"])
    let entries = try small["sectors"].items.flatMap { try DirectorySector.decode($0.block[...]) }
    for lookup in try small["lookups"].items {
      let name = try PathComponent(lookup["name"].text)
      try check(entries.first { $0.name == name }, lookup)
    }
    let sectors = try large["sectors"].items.map { try $0.block }
    var tree = try DirectoryTree(
      root: sectors[0][...], sectorCount: sectors.count, sectorSize: sectors[0].count, subdirectoryCount: 0)
    try tree.load(0, Array(sectors.joined()))
    for lookup in try large["lookups"].items {
      let name = try PathComponent(lookup["name"].text)
      #expect(try UInt64(lookup["hash"].text, radix: 16) == tree.hash(of: name))
      try check(tree.entry(name), lookup)
    }
  }
}

/// A value in the file of vectors. Reading it fails the test if it is missing, or of another type.
private struct Vector {
  let value: Any?

  subscript(name: String) -> Vector { Vector(value: (self.value as? [String: Any])?[name]) }
  var text: String { get throws { try #require(self.value as? String) } }
  var number: UInt64 { get throws { UInt64(try #require(self.value as? Int)) } }
  var items: [Vector] { get throws { try #require(self.value as? [Any]).map { Vector(value: $0) } } }

  var bytes: [UInt8] {
    get throws {
      let digits = Array(try self.text)
      return try (0..<digits.count / 2).map { try #require(UInt8(String(digits[2 * $0...2 * $0 + 1]), radix: 16)) }
    }
  }

  /// The bytes of a sector or tree node, with its final zeros.
  var block: [UInt8] { get throws { Array((try self.bytes + repeatElement(0, count: 4_096)).prefix(4_096)) } }
}
