// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Inodes
import SwiftProtobuf
import TestDomains
import Testing
import Trust

@Suite("Descriptions of records")
struct RecordDescriptionTests {
  @Test(
    "The client describes a record as a process does",
    arguments: [.file, .directory, .symbolicLink, .credential, .superblock] as [Inodes.FileType],
    [-1, Int128(Int64.max) + 7, Int128(Int64.min) - 7] as [Int128])
  func sameAsProcess(type: Inodes.FileType, modified: Int128) throws {
    let file = Inodes.FileID(generation: 3, inode: 17)
    let (ann, staff) = (try TreePath(parsing: "/staff/ann"), try TreePath(parsing: "/staff"))
    var content = ContentPart(
      fileID: file, version: 9, size: 12_000, sectorSize: 4_096, contentID: Array(repeating: 1, count: 16),
      keyEpoch: 2, modified: 0)
    content.modified = FileTime(sinceEpoch: modified)
    content.knownHoleSectorCount = 1
    content.directoryCount = 4
    let rules = AccessRules(
      owner: ann, group: staff, mode: Mode(truncating: 0o2750),
      entries: [.init(.principal(ann), [.read, .write]), .init(.group(staff), .execute)])
    var attributes = AttributesPart(fileID: file, version: 9, type: type, rules: rules, changed: 20, created: 10)
    attributes.explicitAccessTime = FileTime(sinceEpoch: modified + 1)
    attributes.servedByGeneration = 5
    attributes.isCutOff = true
    attributes.readcaps = [Readcap(principal: ann, keyID: .zero, epoch: 2, sealedKey: [1])]
    let links = LinksPart(fileID: file, version: 9, count: 2, parents: [.rootDirectory, .rootDirectory])
    let writer = try TestDomain().principal(.user, "/writer")
    let signer = RecordSigner(key: writer.key, chainDigest: writer.chain.digest)
    let record = InodeRecord(
      fileID: file, version: 9, content: try signer.sign(content), attributes: try signer.sign(attributes),
      links: try signer.sign(links))

    let answer: [UInt8] = try Inodes.FileInfo(record).message.serializedBytes()
    #expect(try BlocktreeClient.FileInfo(record) == BlocktreeClient.FileInfo(encoded: answer))
  }
}
