// SPDX-License-Identifier: Apache-2.0

import Testing
import Trust

@testable import Inodes

@Suite("Names in the trash")
struct TrashNameTests {
  private static func name(_ text: String) throws -> TrashName? { TrashName(try PathComponent(text)) }

  @Test("A name contains the original name, the time of removal and the retention time")
  func whole() throws {
    for original in ["plan.txt", "a-b--c", "-", ".trash-", "é", String(repeating: "x", count: 200)] {
      let name = TrashName(
        try PathComponent(original), removed: 1_798_000_000_123, keptSeconds: 2_592_000, mark: 12_345_678)
      let component = try #require(name.encodedName)
      #expect(component.description == ".trash-1798000000123-2592000-12345678-\(original)")
      #expect(TrashName(component) == name && component.isInTrash && !name.isCondemned)
      #expect(name.removalTimeSeconds == 1_798_000_000)
      let condemned = try #require(name.condemned.encodedName.flatMap { TrashName($0) })
      #expect(condemned.isCondemned && condemned.original == name.original)
    }
  }

  @Test("Names in other formats are refused")
  func others() throws {
    #expect(try Self.name(".trash-1-2-10-x") != nil)
    for text in [
      "x", ".trash", ".trash-", ".trash-1-2-10", ".trash-1-2-10-", ".trash-1-2-a-x", ".trash-01-2-10-x",
      ".trash-1-+2-10-x", ".trash--1-2-10-x", ".trash-1-2-010-x", ".trash-1-2-10-..", ".trash-1-315360001-10-x",
      ".Trash-1-2-10-x", ".trash-99999999999999999999-2-10-x",
    ] {
      #expect(try Self.name(text) == nil, "\(text)")
    }
  }

  @Test("An entry stores the end of a long name", arguments: ["x", "ä", "写", "😀"], [false, true])
  func long(character: String, hasKey: Bool) throws {
    let file = FileID(generation: .root, inode: 7)
    for count in 200...255 {
      let text = String(repeating: character, count: count / character.utf8.count)
      let original = try PathComponent(String(repeating: "a", count: count - text.utf8.count) + text)
      let name = TrashName(original, removed: 1_798_000_000_123, keptSeconds: 2_592_000, mark: 6_000_000)
      var entry = DirectoryEntry(name: original, fileID: file, type: .file, key: hasKey ? .random() : nil)
        .renamed(to: name)
      #expect(entry.name.isInTrash && TrashName(of: entry) == name && entry.nameEnd.isEmpty == (count <= 218))
      #expect(try DirectorySector.decode(DirectorySector.encode([entry], sectorSize: 4_096)[...]) == [entry])
      let bytes = try DirectoryLeaf.encode([entry])
      #expect(EncodedEntry(in: bytes, at: 0)?.decoded(from: bytes) == entry)
      entry.name = original
      #expect(entry.nameEnd.isEmpty)
    }
  }
}
