// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing
import Web

@Suite("Selections and their ZIP archives")
struct SelectionTests {
  private func paths(_ query: String, requiresSeen: Bool = false) async throws -> [String]? {
    try await FormFields(encoded: query.utf8).flatMap { Selection($0) }?.paths(requiresSeen: requiresSeen) { _ in
      ["a1", "a2", "b"].map { DirectoryEntry(name: $0, id: FileID(generation: 1, inode: 1), type: .file) }
    }.map(\.text)
  }

  @Test("All means the matching names without the exceptions, and only those that the page has shown")
  func all() async throws {
    #expect(try await self.paths("all=/d/&place=/x") == ["/d/a1", "/d/a2", "/d/b"])
    #expect(try await self.paths("all=/d/&find=a&except=/d/a1&seen=old") == ["/d/a2"])
    await #expect(throws: Selection.Refusal.self) { try await self.paths("all=/d/&seen=old", requiresSeen: true) }
    for malformed in ["", "all=/..", "all=/&except=/..", "in=/d&names=a/.."] {
      #expect(try await self.paths(malformed) == nil)
    }
  }

  @Test("A selection survives the next form, also with more names than a form has fields", arguments: [2, 10_001])
  func passedOn(count: Int) async throws {
    let paths = (0..<count).map { WebPath(names: ["%", "&+é\($0)"]) }
    #expect(try await self.paths(Selection(paths + [paths[0]]).query) == paths.map(\.text))
  }

  @Test("A name in a ZIP archive is one ordinary name on any system")
  func names() {
    let names = [
      #"..\..\x"#: ".._.._x", "C:x": "C_x", ".. ": ".._", ".\u{1}.": ".__", "nul.txt": "_nul.txt",
      "Café 12:30.jpg": "Café 12_30.jpg", ".hidden": ".hidden", "<>\"\u{301}|?*": "___\u{301}___", "Inc.": "Inc_",
      "Com¹ .tar.gz": "_Com¹ .tar.gz", "console": "console",
    ]
    for (name, expected) in names { #expect(ZipEncoder.name(name) == Array(expected.utf8)) }
    #expect(ZipEncoder.name("aux." + String(repeating: "x", count: 251)).count == 255)
    let unique: [String] = ZipEncoder.uniqueNames(["a?", "A.", "a_"]).map { String(decoding: $0, as: UTF8.self) }
    #expect(unique == ["a_", "A_ (2)", "a_ (3)"])
  }

  @Test("A file near 4 GiB gets the fields of ZIP64 if its blocks need them", arguments: [0xfff0_0000, 0xffff_0000])
  func wide(size: UInt64) throws {
    var encoder = ZipEncoder()
    let entry = ArchiveEntry(name: [0x61], content: .file(byteCount: size), mode: 0o644, modified: .now)
    #expect(try encoder.begin(entry)[4] == (size == 0xffff_0000 ? 45 : 20))
    #expect(encoder.end(entry).count == (size == 0xffff_0000 ? 29 : 21))
  }
}
