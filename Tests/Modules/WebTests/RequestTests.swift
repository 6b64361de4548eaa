// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing
import Web

@Suite("Parsing requests")
struct RequestTests {
  @Test("A path can contain names with any bytes")
  func paths() throws {
    let path = try #require(WebPath(encoded: "/a%20b//%E6%97%A5/caf%E9/"))
    #expect(path.names == ["a b", "日", LocalNameEncoding.stored([0x63, 0x61, 0x66, 0xE9])] && path.meansDirectory)
    #expect(path.encoded == "/a%20b/%E6%97%A5/caf%E9/")
    #expect(WebPath(encoded: "/")?.text == "/" && WebPath(encoded: "")?.encoded == "/")
    // Names that look the same can differ.
    #expect(WebPath(encoded: "/%C3%A9") != WebPath(encoded: "/e%CC%81"))
    #expect(WebPath(encoded: "/a/b")?.isAtOrBelow(try #require(WebPath(encoded: "/a"))) == true)
    #expect(WebPath(encoded: "/ab")?.isAtOrBelow(try #require(WebPath(encoded: "/a"))) == false)
  }

  @Test(
    "Paths that leave a directory or are malformed are refused",
    arguments: [
      "/..", "/a/%2e%2e/b", "/.", "/a%2Fb", "/a%00", "/%", "/%4", "/%zz",
    ])
  func wrongPaths(text: String) { #expect(WebPath(encoded: text) == nil) }

  @Test("Form values arrive as typed")
  func forms() throws {
    let form = try #require(FormFields(encoded: Array("name=a+b%2B%C3%BC&place=%2Fx%252Fy&place=/z/&empty=".utf8)))
    #expect(form["name"] == "a b+ü" && form["empty"] == "" && form["none"] == nil)
    #expect(form.paths("place") == nil)
    let places = try #require(FormFields(encoded: Array("place=%2Fx%2520y&place=/z/".utf8))?.paths("place"))
    #expect(places.map(\.text) == ["/x y", "/z"])
    #expect(FormFields(encoded: Array("a=%".utf8)) == nil)
  }

  @Test("A request can ask for a part of a file")
  func ranges() {
    #expect(ByteRange.choose(nil, of: 10) == .all)
    #expect(ByteRange.choose("bytes=0-0", of: 10) == .part(0..<1))
    #expect(ByteRange.choose("bytes=5-", of: 10) == .part(5..<10))
    #expect(ByteRange.choose("bytes=5-99", of: 10) == .part(5..<10))
    #expect(ByteRange.choose("bytes=-3", of: 10) == .part(7..<10))
    #expect(ByteRange.choose("bytes=-99", of: 10) == .part(0..<10))
    #expect(ByteRange.choose("bytes=0-18446744073709551615", of: 10) == .part(0..<10))
    #expect(ByteRange.choose("bytes=10-", of: 10) == .unsatisfiable)
    #expect(ByteRange.choose("bytes=-0", of: 10) == .unsatisfiable)
    for text in ["bytes=5-2", "bytes=0-1,3-4", "bytes=x-1", "lines=1-2", "bytes=-", "bytes=--1"] {
      #expect(ByteRange.choose(text, of: 10) == .all, "\(text)")
    }
  }

  @Test("Dates use the format of HTTP")
  func dates() {
    let time = Timestamp(seconds: 784_111_777, fraction: 0)
    #expect(HTTPDate.text(time) == "Sun, 06 Nov 1994 08:49:37 GMT")
    #expect(HTTPDate.time("Sun, 06 Nov 1994 08:49:37 GMT") == time)
    for text in ["", "Sun, 06 Nov 1994 08:49:37", "Sun, 66 Nov 1994 08:49:37 GMT", "Sun, 06 Xyz 1994 08:49:37 GMT"] {
      #expect(HTTPDate.time(text) == nil, "\(text)")
    }
  }

  @Test(
    "Distant dates use the Gregorian calendar",
    arguments: [
      (-12_219_292_801, "Thu, 14 Oct 1582 23:59:59 GMT"), (-62_135_596_801, "Sun, 31 Dec 0000 23:59:59 GMT"),
      (253_402_300_799, "Fri, 31 Dec 9999 23:59:59 GMT"),
    ] as [(Int64, String)])
  func distantDates(seconds: Int64, text: String) {
    let time = Timestamp(seconds: seconds, fraction: 0)
    #expect(HTTPDate.text(time) == text && HTTPDate.time(text) == time)
  }
}

@Suite("Archives")
struct TarEntryTests {
  @Test("An entry has blocks of 512 bytes with a valid checksum")
  func blocks() {
    let entry = ArchiveEntry(
      name: Array("a/b.txt".utf8), content: .file(byteCount: 5), mode: 0o644,
      modified: Timestamp(seconds: 1_700_000_000, fraction: 5))
    let block = TarEncoder().begin(entry)
    #expect(block.count == 512 && block.starts(with: "a/b.txt\0".utf8))
    let sum = block.enumerated().reduce(0) { $0 + ((148..<156).contains($1.offset) ? 32 : Int($1.element)) }
    #expect(Int(String(decoding: block[148..<154], as: UTF8.self), radix: 8) == sum)
    #expect(TarEncoder.padding(after: 5).count == 507 && TarEncoder.padding(after: 512).isEmpty)
  }

  @Test("Long names and large files use extended records, whose length includes itself")
  func records() {
    let name = Array(String(repeating: "ü", count: 60).utf8)
    let entry = ArchiveEntry(name: name, content: .file(byteCount: 1 << 40), mode: 0o600, modified: .now)
    let text = String(decoding: TarEncoder().begin(entry), as: UTF8.self)
    #expect(
      text.contains("130 path=\(String(repeating: "ü", count: 60))\n") && text.contains("22 size=1099511627776\n"))
    #expect(TarEncoder().begin(entry).count == 3 * 512)
  }

  @Test("Names in every script and times of any year use extended records")
  func scripts() {
    func header(_ name: [UInt8], _ seconds: Int64) -> String {
      let time = Timestamp(seconds: seconds, fraction: 0)
      return String(
        decoding: TarEncoder().begin(ArchiveEntry(name: name, content: .directory, mode: 0o755, modified: time)),
        as: UTF8.self)
    }
    #expect(header(Array("日本語".utf8), 5).contains("19 path=日本語/\n"))
    #expect(header([0x61], -5).contains("12 mtime=-5\n"))
    // A name that is not text has no such record.
    #expect(!header([0x63, 0xE9], 5).contains("path="))
  }

  @Test("Conditional requests are answered with the expected version or not at all")
  func expectedVersion() throws {
    let modified = try #require(HTTPDate.time("Sun, 06 Nov 1994 08:49:37 GMT"))
    func isExpected(_ headers: [String: String]) throws -> Bool {
      let request = try #require(RequestHead(method: "GET", target: "/dav/f", headers: headers))
      return ReadCondition.ifMatchHolds(request, tag: #""1-7""#, modified: modified)
    }
    #expect(try isExpected([:]))
    for tags in ["*", #""1-7""#, #""1-6", "1-7""#] { #expect(try isExpected(["if-match": tags]), "\(tags)") }
    for tags in [#""1-6""#, #"W/"1-7""#, ""] { #expect(try !isExpected(["if-match": tags]), "\(tags)") }
    #expect(try isExpected(["if-unmodified-since": "Sun, 06 Nov 1994 08:49:37 GMT"]))
    #expect(try !isExpected(["if-unmodified-since": "Sun, 06 Nov 1994 08:49:36 GMT"]))
    // The entity tag takes precedence.
    #expect(try isExpected(["if-match": "*", "if-unmodified-since": "Sun, 06 Nov 1994 08:49:36 GMT"]))
    #expect(try isExpected(["if-unmodified-since": "yesterday"]))

    func isKnown(_ headers: [String: String]) throws -> Bool {
      let request = try #require(RequestHead(method: "GET", target: "/dav/f", headers: headers))
      return ReadCondition.clientHasVersion(request, tag: #""1-7""#, modified: modified)
    }
    for tags in ["*", #""1-7""#, #""1-6", W/"1-7""#] { #expect(try isKnown(["if-none-match": tags]), "\(tags)") }
    #expect(try !isKnown([:]) && !isKnown(["if-none-match": #""1-6""#]))
    #expect(try isKnown(["if-modified-since": "Sun, 06 Nov 1994 08:49:37 GMT"]))
    #expect(try !isKnown(["if-modified-since": "Sun, 06 Nov 1994 08:49:36 GMT"]))
    #expect(try !isKnown(["if-modified-since": "Sun, 06 Nov 1994 08:49:38 GMT"]))
    // The entity tag takes precedence.
    #expect(try !isKnown(["if-none-match": #""1-6""#, "if-modified-since": "Sun, 06 Nov 1994 08:49:37 GMT"]))
  }
}
