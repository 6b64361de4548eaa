// SPDX-License-Identifier: Apache-2.0

import Inodes
import Testing
import Trust

@testable import Filesystem

@Suite("Comparing a file with its copy")
struct DrainFactsTests {
  private static let content = ContentPart(
    fileID: .rootDirectory, version: 1, sectorSize: 4_096, contentID: [1], modified: 5)
  private static let reader = Readcap(
    principal: .root, keyID: .zero, epoch: 1, sealedKey: [1], agreementKey: [2])

  private static var attributes: AttributesPart {
    var attributes = AttributesPart(
      fileID: .rootDirectory, version: 1, type: .file,
      rules: AccessRules(owner: .root, group: .root, mode: Mode(truncating: 0o644)), changed: 1, created: 1)
    attributes.readcaps = [self.reader]
    return attributes
  }

  /// A change of each attribute that a copy must share.
  private static let changes: [String: @Sendable (inout AttributesPart) -> Void] = [
    "type": { $0.type = .directory },
    "rules": { $0.rules.mode = Mode(truncating: 0o600) },
    "readcaps": { $0.readcaps[0].epoch = 2 },
    "share": { $0.share = Share(manager: .root) },
    "changed": { $0.changed = 2 },
    "explicitAccessTime": { $0.explicitAccessTime = 2 },
    "explicitModificationTime": { ($0.explicitModificationTime, $0.explicitTimeContentVersion) = (2, 1) },
    "created": { $0.created = 2 },
    "servedByGeneration": { $0.servedByGeneration = 7 },
    "isCutOff": { $0.isCutOff = true },
    "isHeld": { $0.isHeld = true },
    "soleAuthority": { $0.soleAuthority = Digest32(sha256: [1]) },
    "extendedAttributes": { $0.extendedAttributes = [1] },
  ]

  /// Changes of attributes that differ in each copy.
  private static let others: [String: @Sendable (inout AttributesPart) -> Void] = [
    "fileID": { $0.fileID = FileID(generation: 3, inode: 4) },
    "version": { $0.version = 9 },
    "explicitTimeContentVersion": { $0.explicitTimeContentVersion = 9 },
    "actingFor": { $0.actingFor = .root },
  ]

  private func isSame(after change: (inout AttributesPart) -> Void) -> Bool {
    var changed = Self.attributes
    change(&changed)
    return DrainPass.ComparedAttributes(changed, Self.content)
      == DrainPass.ComparedAttributes(Self.attributes, Self.content)
  }

  @Test("Every attribute is compared or excluded; add new ones to one of the lists here")
  func complete() {
    let names = Mirror(reflecting: Self.attributes).children.compactMap(\.label)
    #expect(Set(names) == Set(Self.changes.keys).union(Self.others.keys))
    for (name, change) in Self.changes { #expect(!self.isSame(after: change), "\(name)") }
    for (name, change) in Self.others { #expect(self.isSame(after: change), "\(name)") }
  }

  @Test("Sealed keys are not compared, because sealing is random")
  func sealedKeys() {
    #expect(self.isSame { $0.readcaps[0].sealedKey = [3] })
    #expect(!self.isSame { $0.readcaps = [] })
  }

  @Test("Modification times are compared, whichever part of the record has them")
  func times() {
    #expect(self.isSame { ($0.explicitModificationTime, $0.explicitTimeContentVersion) = (5, 1) })
    #expect(self.isSame { $0.explicitModificationTime = 2 })
  }
}
