// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestDomains
import Testing
import Trust

@Suite("File information from a record")
struct RecordDescriptionTests {
  private let file = FileID(generation: 1, inode: 9)

  /// A file that was created at time 10. Version 4 changed its contents at time 50.
  private func record(
    _ type: FileType = .file, credential: [UInt8] = [], _ change: (inout AttributesPart, inout LinksPart) -> Void
  ) throws -> InodeRecord {
    let signer = RecordSigner(key: SigningKey(), chainDigest: Digest32(sha256: [1]))
    let content = ContentPart(
      fileID: self.file, version: 4, size: 5_000, sectorSize: 4_096, contentID: Array(repeating: 1, count: 16),
      keyEpoch: 3, modified: 50)
    let rules = AccessRules(owner: path("/ann"), group: .root, mode: Mode(truncating: 0o600))
    var attributes = AttributesPart(fileID: self.file, version: 1, type: type, rules: rules, changed: 10, created: 10)
    var links = LinksPart(fileID: self.file, version: 1, count: 1, parents: [FileID(generation: 1, inode: 2)])
    change(&attributes, &links)
    return InodeRecord(
      fileID: self.file, version: 6, content: try signer.sign(content), attributes: try signer.sign(attributes),
      links: try signer.sign(links), credential: credential)
  }

  @Test("The modification time is that of the contents, unless a later change set it")
  func times() throws {
    let plain = try self.record { _, _ in }
    #expect(plain.modified == 50 && plain.accessed == 50 && plain.changed == 50)
    let set = try self.record { attributes, _ in
      (attributes.explicitModificationTime, attributes.explicitTimeContentVersion, attributes.changed) = (7, 4, 60)
    }
    #expect(set.modified == 7 && set.accessed == 7 && set.changed == 60)
    let changedSince = try self.record { attributes, _ in
      (attributes.explicitModificationTime, attributes.explicitTimeContentVersion, attributes.explicitAccessTime) = (
        7, 3, 8
      )
    }
    #expect(changedSince.modified == 50 && changedSince.accessed == 8)
  }

  @Test("The size of a credential file is that of its unencrypted credential")
  func credential() throws {
    let file = try self.record { _, _ in }
    #expect(file.size == 5_000 && file.sectorsByteCount == 8_192 && file.keyEpoch == 3)
    let credential = try self.record(.credential, credential: Array(repeating: 1, count: 700)) { _, _ in }
    #expect(credential.size == 700 && credential.keyEpoch == nil)
  }

  @Test("An inode counts as named while it gets or loses its name")
  func names() throws {
    let pending = try self.record { _, links in
      links.count = 0
      links.pending = PendingMark(directory: FileID(generation: 2, inode: 2), operation: nil, since: 1)
    }
    #expect(pending.nameCount == 1)
    #expect(try self.record { _, links in links.count = 3 }.nameCount == 3)
  }
}
