// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing
import Web

func listed(_ name: String, _ type: FileType = .file, size: UInt64 = 3, time: Int64 = 1_700_000_000) -> DirectoryEntry {
  var described = info(type, size: size)
  described.modified = Timestamp(seconds: time, fraction: 0)
  return DirectoryEntry(name: name, id: described.id, type: type, info: described)
}

private func page(_ entries: [DirectoryEntry], _ query: String, _ table: FileTable = FileTable(directory: .root)) throws
  -> FolderPage
{
  var index = FolderIndex(ListingQuery(try #require(FormFields(encoded: query.utf8))))
  for entry in entries { index.add(entry) }
  return index.page(rowByteCount: table.rowByteCount)
}

func listing(_ entries: [DirectoryEntry], _ query: String = "", in table: FileTable = FileTable(directory: .root))
  throws -> String
{
  var page = try page(entries, query, table)
  page.entries = page.entries.map { $0.info == nil ? listed($0.name) : $0 }
  return source(table.html(page))
}

@Suite("Pages of a folder")
struct FolderPageTests {
  @Test("Numbers sort by value, and letters without case or accents")
  func naturalOrder() throws {
    let names = [
      "0", "9", "10", "99999999999999999999", "100000000000000000000", "a.jpg", "a (2).jpg", "a (10).jpg", "Äpfel", "B",
      "b", "IMG_02", "IMG_2", "img_3", "IMG_10", "v1.9", "v1.10", "日本", "._a.jpg",
    ]
    #expect(try page(names.reversed().map { listed($0) }, "").entries.map(\.name) == names)
  }

  @Test(
    "Each order can be reversed, and directories stay first",
    arguments: [
      ("", "zAbc"), ("reverse", "zcbA"), ("sort=size", "zAcb"), ("sort=size&reverse", "zbcA"), ("sort=time", "zcAb"),
      ("sort=time&reverse", "zbAc"), ("sort=x&page=-1", "zAbc"), ("page=9223372036854775807", "zAbc"),
    ])
  func orders(query: String, expected: String) throws {
    let entries = [
      listed("b", size: 1, time: 1), listed("A", size: 9, time: 2), listed("z", .directory),
      listed("c", size: 5, time: 3),
    ]
    #expect(try page(entries, query).entries.map(\.name).joined() == expected)
  }

  @Test("The pages together have each name once, and their links keep order and search")
  func pages() throws {
    let entries = (1...1_100).map { listed("a&\($0)" + String(repeating: "é", count: $0 % 30)) }
    let pages = try (1...page(entries, "").pageCount).map { try page(entries.reversed(), "page=\($0)") }
    #expect(pages.count > 5 && pages.flatMap(\.entries).map(\.name) == entries.map(\.name))
    let next = #"rel="next" href="?sort=size&amp;reverse=1&amp;find=a%26&amp;page=2""#
    #expect(try listing(entries, "sort=size&reverse&find=a%26").contains(next))
  }

  @Test(
    "The first page leaves room for its frame within 300 KB, also with long names and paths",
    arguments: [(20_000, "I", 1), (300, "a", 240), (300, "\"", 240), (300, "\u{1}", 240), (300, "日", 80)])
  func size(count: Int, letter: String, length: Int) throws {
    let stem = String(repeating: letter, count: length)
    let entries = (1...count).map { listed("\(stem)\($0).jpg") }
    for table in [
      FileTable(directory: .root), FileTable(directory: WebPath(names: [stem, stem]), linkAddress: "/s/x"),
    ] {
      #expect(try listing(entries, in: table).utf8.count <= 280_000)
    }
  }

  @Test(
    "A search finds a name in any Unicode form",
    arguments: [
      ("Caf\u{E9}", "FE\u{301}"), ("Cafe\u{301}", "f\u{C9}"), ("Caf\u{E9}s", "cafes"),
      ("\u{1112}\u{1161}\u{11AB}", "\u{D55C}"),
      ("Straße", "STRASSE"), ("ΟΔΟΣ", "οδος"),
    ])
  func search(name: String, text: String) throws {
    let query = "find=" + PercentEncoding.encoded(text.utf8)
    #expect(try page([listed("other"), listed(name)], query).entries.map(\.name) == [name])
  }

  @Test("The digest depends on the bytes of the names, and not on their order")
  func digest() {
    #expect(NamesDigest(["a", "\u{E9}", "e\u{301}"]).text == NamesDigest(["e\u{301}", "\u{E9}", "a"]).text)
    #expect(Set([["a", "b"], ["ab"], ["\u{E9}"], ["e\u{301}"]].map { NamesDigest($0).text }).count == 4)
  }

  @Test("A picture's address changes with its content, and not with its attributes")
  func pictureAddress() throws {
    func html(_ token: String, version: UInt64) throws -> String {
      var file: FileInfo = info()
      (file.contentToken, file.version) = (token, version)
      var shown: FolderPage = try page([listed("a.jpg")], "")
      shown.entries = [DirectoryEntry(name: "a.jpg", id: file.id, type: .file, info: file)]
      return source(FileTable(directory: .root).html(shown))
    }
    #expect(try html("a", version: 1) == html("a", version: 2))
    #expect(try html("a", version: 1) != html("b", version: 1))
  }

  @Test("A link's table has no readers, details or changes")
  func link() throws {
    let html = try listing([listed("a.jpg")], in: FileTable(directory: .root, linkAddress: "/s/x"))
    #expect(html.contains(#"href="/s/x/a.jpg""#))
    #expect(!["/files", "/raw", "/do/", "readers", "Details"].contains { html.contains($0) })
  }
}
