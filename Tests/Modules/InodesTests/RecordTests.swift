// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import SwiftProtobuf
import TestDomains
import TestSupport
import Testing
import Trust

@Suite("Inode records")
struct RecordTests {
  let signer = RecordSigner(key: SigningKey(), chainDigest: Digest32(sha256: [1]))
  let file = FileID(generation: 3, inode: 77)

  private func content() throws -> ContentPart {
    var generator = SeededRandom(seed: 1)
    var content = ContentPart(
      fileID: self.file, version: 4, size: 3 * 4_096 - 5, sectorSize: 4_096, contentID: generator.bytes(16),
      keyEpoch: 2,
      modified: 1_234)
    content.recordLeaves = [try generator.leaf(), .hole, try generator.leaf()]
    content.actingFor = path("/people/ann")
    content.unusedFencingToken = 9
    content.earlierKeys = [SealedEpochKey(epoch: 1, sealedKey: generator.bytes(60))]
    content.directoryFormat = 1
    content.markAsResealed(from: content)
    content.plainVersion = 2
    return content
  }

  private func attributes() -> AttributesPart {
    let rules = AccessRules(
      owner: path("/people/ann"), group: path("/people"), mode: Mode(truncating: 0o1750),
      entries: [
        AccessEntry(.principal(path("/people/bob")), [.read, .write]),
        AccessEntry(.group(path("/staff")), .read),
      ])
    var attributes = AttributesPart(
      fileID: self.file, version: 3, type: .file, rules: rules, changed: 5, created: -6)
    attributes.readcaps = [
      Readcap(principal: path("/node1"), keyID: Digest32(sha256: [2]), epoch: 2, sealedKey: [1, 2, 3])
    ]
    attributes.explicitAccessTime = 7
    attributes.explicitModificationTime = 8
    attributes.explicitTimeContentVersion = 2
    attributes.servedByGeneration = 12
    attributes.isCutOff = true
    attributes.extendedAttributes = [4, 5]
    return attributes
  }

  private func links() -> LinksPart {
    var links = LinksPart(
      fileID: self.file, version: 1, count: 2,
      parents: [FileID(generation: 3, inode: 5), FileID(generation: 3, inode: 6)])
    links.pending = PendingMark(
      directory: FileID(generation: 1, inode: 2),
      operation: OperationID(session: [UInt8](repeating: 3, count: 16), sequence: 8), since: 99, isCondemned: true,
      isUploading: true)
    return links
  }

  private func record() throws -> InodeRecord {
    InodeRecord(
      fileID: self.file, version: 4, content: try self.signer.sign(self.content()),
      attributes: try self.signer.sign(self.attributes()), links: try self.signer.sign(self.links()),
      acceptance: Acceptance(
        signature: try SigningKey().sign(Digest32(sha256: [7]), purpose: .acceptance), signer: Digest32(sha256: [8]),
        accepted: 55))
  }

  @Test("Encoding and decoding preserves a record, part by part")
  func roundTrip() throws {
    let record = try self.record()
    let back = try InodeRecord(serialized: record.serialized())
    #expect(back == record)
    #expect(back.content.part == (try self.content()))
    #expect(back.attributes.part == self.attributes())
    #expect(back.links.part == self.links())
    #expect(back.acceptanceDigest == record.acceptanceDigest)
    #expect(back.content.digest == Digest32(sha256: record.content.body))
    let key = self.signer.key.verifyingKey
    #expect(back.links.signature.isValid(digest: back.links.digest, purpose: .linksPart, key: key, cache: nil))
    #expect(!back.links.signature.isValid(digest: back.links.digest, purpose: .contentPart, key: key, cache: nil))
  }

  @Test(
    "Times of any year are preserved, and 64-bit clients get the nearest value",
    arguments: [
      (0, 0), (-1, -1), (FileTime(nanoseconds: .max), Int64.max), (13_569_465_600_000_000_001, .max),
      (-99_999_999_999_999_999_999, .min),
    ] as [(FileTime, Int64)])
  func times(time: FileTime, nearest: Int64) throws {
    var content = try self.content()
    content.modified = time
    #expect(try ContentPart(body: content.encoded()) == content)
    #expect(try Blocktree_V1_ContentPart(serializedBytes: content.encoded()).modifiedNs == nearest)
    var attributes = self.attributes()
    (attributes.explicitModificationTime, attributes.explicitAccessTime) = (time, time)
    #expect(try AttributesPart(body: attributes.encoded()) == attributes)
    let message = try Blocktree_V1_AttributesPart(serializedBytes: attributes.encoded())
    #expect(message.modifiedNs == nearest && message.accessedNs == nearest)
    // Earlier releases encode "never" as zero.
    attributes.explicitAccessTime = nil
    #expect(try Blocktree_V1_AttributesPart(serializedBytes: attributes.encoded()).accessedNs == 0)
    #expect(try AttributesPart(body: attributes.encoded()).explicitAccessTime == nil)
  }

  @Test("The acceptance digest depends on each part, its signer and the version")
  func acceptance() throws {
    let record = try self.record()
    var digests: Set<Digest32> = [record.acceptanceDigest]
    var other = record
    other.version = 5
    digests.insert(other.acceptanceDigest)
    other = record
    other.fileID = FileID(generation: 3, inode: 78)
    digests.insert(other.acceptanceDigest)
    other = record
    var content = try self.content()
    content.size -= 1
    other.content = try self.signer.sign(content)
    digests.insert(other.acceptanceDigest)
    other = record
    other.attributes = try RecordSigner(key: SigningKey(), chainDigest: .zero).sign(self.attributes())
    digests.insert(other.acceptanceDigest)
    other = record
    other.credential = [1]
    digests.insert(other.acceptanceDigest)
    #expect(digests.count == 6)
    // The digest does not cover the signature: signing again gives the same record.
    other = record
    other.links = try self.signer.sign(self.links())
    #expect(other.acceptanceDigest == record.acceptanceDigest)
  }

  @Test("A record with malformed, missing or oversized parts is refused")
  func malformedParts() throws {
    func expectRefused<Part: RecordPart, Message: SwiftProtobuf.Message>(
      _: Part.Type, _ body: [UInt8], _ message: Message, _ changes: [(String, (inout Message) -> Void)]
    ) throws {
      // The unchanged part is valid, so each refusal is due to the change.
      #expect(throws: Never.self) { try Part(body: body) }
      for (what, change) in changes {
        var bad = message
        change(&bad)
        let bytes: [UInt8] = try bad.serializedBytes()
        #expect(throws: RecordError.self, "\(what)") { try Part(body: bytes) }
      }
      #expect(throws: RecordError.self) { try Part(body: []) }
      #expect(throws: RecordError.self) { try Part(body: [0xFF, 0xFF]) }
      #expect(throws: RecordError.self) { try Part(body: Array(body.dropLast(1))) }
    }
    let content = try self.content().encoded()
    try expectRefused(
      ContentPart.self, content, Blocktree_V1_ContentPart(serializedBytes: content),
      [
        ("no file", { $0.clearFileID() }), ("no inode", { $0.fileID.inode = 0 }), ("no version", { $0.version = 0 }),
        ("too large", { $0.size = 1 << 50 + 1 }), ("sector size", { $0.sectorSize = 5_000 }),
        ("content id", { $0.contentID = Data([1]) }), ("epoch", { $0.keyEpoch = 0 }),
        ("levels", { $0.treeLevels = 1 }), ("leaves", { $0.leaves.removeLast() }),
        ("a leaf too many", { $0.leaves.append(Data(count: 64)) }), ("a root", { $0.integrityRoot = Data(count: 32) }),
        ("more sectors than leaves", { $0.size = 4 * 4_096 }),
        (
          "tree without root",
          {
            $0.size = 64 * 4_096; $0.treeLevels = 1; $0.leaves = Data()
          }
        ),
        ("acting for", { $0.actingFor = "people" }), ("acting for ..", { $0.actingFor = "/a/../b" }),
        ("inline and leaves", { $0.inlineContent = Data([1]) }),
        (
          "inline too large",
          {
            $0.inlineContent = Data(count: RecordLimits.inlineContentByteCountMax + 1); $0.leaves = Data()
          }
        ),
        ("keys", { $0.earlierKeys = Array(repeating: .init(), count: 257) }),
      ])
    let attributes = try self.attributes().encoded()
    try expectRefused(
      AttributesPart.self, attributes, Blocktree_V1_AttributesPart(serializedBytes: attributes),
      [
        ("no version", { $0.version = 0 }), ("no type", { $0.type = .unspecified }),
        ("unknown type", { $0.type = .UNRECOGNIZED(77) }), ("mode", { $0.mode = 0o10000 }),
        ("mode", { $0.mode = .max }), ("no owner", { $0.owner = "" }), ("owner", { $0.owner = "/a//b" }),
        ("group", { $0.group = "/a\0" }),
        ("name of 256 bytes", { $0.owner = "/" + String(repeating: "a", count: 256) }),
        ("access", { $0.access = Array(repeating: $0.access[0], count: 65) }),
        ("permission", { $0.access[0].permission = 8 }),
        ("readcaps", { $0.readcaps = Array(repeating: $0.readcaps[0], count: 65) }),
        ("readcap epoch", { $0.readcaps[0].epoch = 0 }), ("readcap key", { $0.readcaps[0].keyID = Data([1]) }),
        ("readcap", { $0.readcaps[0].sealedKey = Data(count: 513) }),
        ("extended attributes", { $0.extendedAttributes = Data(count: 16_385) }),
      ])
    let links = try self.links().encoded()
    try expectRefused(
      LinksPart.self, links, Blocktree_V1_LinksPart(serializedBytes: links),
      [
        ("no version", { $0.version = 0 }), ("parent", { $0.parents[0].inode = 0 }),
        ("parents", { $0.parents = Array(repeating: $0.parents[0], count: 1_001) }),
        ("pending", { $0.pending.directory.generation = 0 }),
        ("operation", { $0.pending.operation.session = Data([1]) }),
        ("operation", { $0.pending.operation.sequence = 0 }),
      ])
  }

  @Test("A record with contradicting parts is refused")
  func contradictions() throws {
    let message = try self.record().message
    func expectRefused(_ error: RecordError, _ change: (inout Blocktree_V1_InodeRecord) -> Void) {
      var bad = message
      change(&bad)
      #expect(throws: error) { try InodeRecord(bad) }
    }
    expectRefused(.contradiction("file_id")) { $0.fileID.inode = 78 }
    expectRefused(.contradiction("version")) { $0.version = 3 }
    expectRefused(.contradiction("credential")) { $0.credential = Data([1]) }
    expectRefused(.tooLarge("credential")) { $0.credential = Data(count: 32_769) }
    expectRefused(.malformed("file_id")) { $0.fileID.generation = 0 }
    expectRefused(.malformed("version")) { $0.version = .max }
    expectRefused(.malformed("signature")) { $0.links.signature.encoded = Data([1, 2]) }
    expectRefused(.malformed("signer")) { $0.links.signer = Data() }
    expectRefused(.malformed("acceptance.signer")) { $0.acceptance.signer = Data(count: 31) }
    expectRefused(.tooLarge("part")) { $0.attributes.body = Data(count: 32_769) }
    expectRefused(.malformed("signature")) { $0.clearContent() }
  }

  @Test("A record of more than 64 KiB cannot be created")
  func size() throws {
    var record = try self.record()
    record.credential = [UInt8](repeating: 1, count: 66_000)
    #expect(throws: RecordError.tooLarge("record")) { try record.serialized() }
    var attributes = self.attributes()
    attributes.rules.entries = (0..<64).map {
      AccessEntry(
        .principal(
          (try? TreePath(parsing: "/\($0)" + String(repeating: "/" + String(repeating: "a", count: 200), count: 3)))
            ?? .root), .read)
    }
    #expect(throws: RecordError.tooLarge("attributes")) { try attributes.encoded() }
  }
}
