// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
import Testing
import Web

@Suite("WebDAV")
struct WebDAVTests {
  private func read(_ text: String) throws(XMLReader.Fault) -> XMLElement { try XMLReader.read(Array(text.utf8)) }

  @Test("Names are read with their namespaces, wherever those are declared")
  func namespaces() throws {
    let text = """
      <?xml version="1.0" encoding="utf-8"?><!-- x --><propfind xmlns="DAV:" xmlns:a="urn:a"><prop><a:b/>\
      <c xmlns="urn:c" a:d='1&lt;2'>x &amp; <![CDATA[<y>]]>&#x41;</c></prop></propfind>
      """
    let root = try self.read(text)
    let prop = try #require(root.first(.dav("prop")))
    #expect(root.name == .dav("propfind") && prop.elements.map(\.name) == [.init("urn:a", "b"), .init("urn:c", "c")])
    #expect(prop.elements[1].directText == "x & <y>A" && prop.elements[1].attributes.first?.value == "1<2")
    #expect(try self.read(prop.standaloneXML) == prop)
    #expect(try DAVProperties.PropertyRequest(Array(text.utf8)) == .some([.init("urn:a", "b"), .init("urn:c", "c")]))
    #expect(try DAVProperties.PropertyRequest([]) == .all(including: []))
  }

  @Test("A request for all properties can include additional ones")
  func included() throws {
    func wish(_ content: String) throws -> DAVProperties.PropertyRequest? {
      try DAVProperties.PropertyRequest(Array("<propfind xmlns=\"DAV:\">\(content)</propfind>".utf8))
    }
    #expect(try wish("<allprop/>") == .all(including: []))
    #expect(
      try wish("<allprop/><include><quota-used-bytes/><a xmlns='urn:a'/></include>")
        == .all(including: [.dav("quota-used-bytes"), .init("urn:a", "a")]))
    #expect(try wish("<propname/>") == .names && wish("<include/>") == nil)

    let (own, room) = (XMLElement.Name("urn:a", "a"), XMLElement.Name.dav("quota-used-bytes"))
    let common = DAVProperties.PropertyRequest.names.requestedNames(of: info(), stored: [own])
    #expect(common.contains(.dav("getetag")) && common.contains(own) && !common.contains(room))
    // Each property occurs once.
    let all = DAVProperties.PropertyRequest.all(including: [room, own, .dav("getetag")])
    #expect(all.requestedNames(of: info(), stored: [own]) == common + [room])
  }

  @Test("The element of a property contains its value")
  func elements() {
    #expect(DAVProperties.element(.dav("getcontentlength"), "12") == "<D:getcontentlength>12</D:getcontentlength>")
    #expect(DAVProperties.element(.init("urn:a", "b"), "<c/>") == "<n:b xmlns:n=\"urn:a\"><c/></n:b>")
    #expect(DAVProperties.element(.init("", "b"), "x") == "<b>x</b>")
  }

  @Test("UTF-16 is read in both byte orders, with or without a byte order mark")
  func encodings() throws {
    let text = "<?xml version=\"1.0\" encoding=\"utf-16\"?>\n<größe xmlns='urn:日本'>𝄞</größe>"
    let expected = try self.read(text)
    #expect(expected.directText == "𝄞")
    for mark in ["", "\u{FEFF}"] {
      let units = Array((mark + text).utf16)
      let big = units.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
      let little = units.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }
      #expect(try XMLReader.read(big) == expected && XMLReader.read(little) == expected)
      #expect(throws: XMLReader.Fault.malformed) { try XMLReader.read(Array(big.dropLast())) }
    }
    #expect(try self.read("\u{FEFF}" + text) == expected)
    // Half of a surrogate pair, and a byte order mark alone.
    let wrong: [[UInt8]] = [
      [0, 0x3C, 0xD8, 0x34, 0, 0x3E], [0xFE, 0xFF], [0xFF, 0xFE], [0, 0x3C, 0], [0x3C, 0], [0], [0, 0],
    ]
    for bytes in wrong {
      #expect(throws: XMLReader.Fault.malformed, "\(bytes)") { try XMLReader.read(bytes) }
    }
  }

  @Test("Line ends are read as line feeds, and other characters as they were written")
  func lineEnds() throws {
    let text = try self.read("<a>1\r\n2\r3\n\r\n<![CDATA[4\r\n]]>&#13;&#10;</a>")
    #expect(text.directText.unicodeScalars.elementsEqual("1\n2\n3\n\n4\n\r\n".unicodeScalars))
    #expect(text.innerXML == "1\n2\n3\n\n4\n&#13;\n")
    // In attributes, they are read as spaces.
    let element = try self.read("<a b='1\r\n2\t3&#10;4&#9;5&#13;'/>")
    #expect(element.attributes.first?.value == "1 2 3\n4\t5\r")
    #expect(element.standaloneXML == "<a b=\"1 2 3&#10;4&#9;5&#13;\"></a>")
    #expect(try self.read(element.standaloneXML) == element)
  }

  @Test("Document types are refused, and with them entities")
  func entities() {
    let bomb = "<!DOCTYPE a [<!ENTITY b \"xx\"><!ENTITY c \"&b;&b;\">]><a>&c;</a>"
    #expect(throws: XMLReader.Fault.documentType) { try self.read(bomb) }
    #expect(throws: XMLReader.Fault.documentType) { try self.read("<!DOCTYPE a><a/>") }
    #expect(throws: XMLReader.Fault.malformed) { try self.read("<a>&b;</a>") }
  }

  @Test("Levels, elements, attributes and namespaces have limits")
  func limits() throws {
    let documents: [(limit: Int, text: (Int) -> String)] = [
      (32, { String(repeating: "<a>", count: $0) + String(repeating: "</a>", count: $0) }),
      (4_096, { "<a>\(String(repeating: "<b/>", count: $0 - 1))</a>" }),
      (64, { "<a\((0..<$0).map { " b\($0)=''" }.joined())/>" }),
      // The prefix `xml` counts, too.
      (64, { "<a xmlns='u'><a\((2..<$0).map { " xmlns:b\($0)='u'" }.joined())/></a>" }),
    ]
    for (limit, text) in documents {
      #expect(try self.read(text(limit)).name.local == "a")
      #expect(throws: XMLReader.Fault.limitExceeded) { try self.read(text(limit + 1)) }
    }
  }

  @Test(
    "Malformed XML is refused",
    arguments: [
      "", "x", "<a>", "<a></b>", "<a", "<a b></a>", "<a b=c/>", "<a b='<'/>", "<b:a/>", "<a/><b/>", "<a/>x", "< a/>",
      "<a xmlns:b=''/>", "<a>&#0;</a>", "<a>&#x110000;</a>", "<a b='1'c='2'/>", "<1/>", "<a:b:c/>", "<a>&lt</a>",
      "<a!/>", "<a$b/>", "<a\u{1}/>", "<a\u{2028}/>", "<-a/>", "<a b!='c'/>", "<a b='1' b='2'/>",
      "<a>\u{1}</a>", "<:a/>", "<a: xmlns:a='u'/>", "<a:1 xmlns:a='u'/>", "<a><b xmlns:c='u'/><c:d/></a>",
    ])
  func malformed(text: String) { #expect(throws: XMLReader.Fault.malformed) { try self.read(text) } }

  @Test("Random documents are the same after writing and reading them again", arguments: Seeds.random(4))
  func noise(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    let whole = Array("<a xmlns:b='u'><b:c d=\"e\">&#65;<![CDATA[f]]><!--g--></b:c>é</a>".utf8)
    var readCount = 0
    for _ in 0..<2_000 {
      var bytes = whole
      for _ in 0..<Int.random(in: 1...2, using: &random) {
        let byte = Bool.random(using: &random) ? whole.randomElement(using: &random) : nil
        bytes[Int.random(in: bytes.indices, using: &random)] = byte ?? UInt8.random(in: 0...255, using: &random)
      }
      guard let element = try? XMLReader.read(bytes) else { continue }
      readCount += 1
      #expect(try self.read(element.standaloneXML) == element, Seeds.again(seed))
    }
    #expect(readCount > 20, Seeds.again(seed))
  }

  @Test("Clients' properties are stored under names that can be converted back")
  func stored() throws {
    let name = XMLElement.Name("http://example.com/{x}/", "größe")
    #expect(DAVProperties.attribute(for: name).flatMap(DAVProperties.name) == name)
    #expect(DAVProperties.attribute(for: .init(String(repeating: "x", count: 300), "a")) == nil)
    #expect(DAVProperties.name(of: "user.other") == nil)
  }

  @Test("Conditions are parsed and evaluated")
  func conditions() async throws {
    let header = try #require(IfHeader(#"(<urn:a> ["1"]) (Not <urn:b>)"#))
    #expect(header.claimedLockTokens == ["urn:a"] && header.lists.count == 2)
    // The condition can also hold without that version.
    #expect(header.requiredEntityTags.isEmpty)
    #expect(IfHeader(#"(<urn:a> ["1"]) (["2"])"#)?.requiredEntityTags == [#""1""#, #""2""#])
    #expect(await header.holds { state, _ in state == .token("urn:a") || state == .entityTag("\"1\"") })
    #expect(await header.holds { _, _ in false })
    #expect(await !header.holds { state, _ in state == .token("urn:b") })
    let tagged = try #require(IfHeader("<http://h/dav/x> (<urn:c>) </dav/y> (<urn:d>)"))
    #expect(tagged.lists.map(\.resource) == ["http://h/dav/x", "/dav/y"])
    for text in ["", "x", "()", "(", "(<a", "(<a>", "<a>", "(Not)"] { #expect(IfHeader(text) == nil, "\(text)") }
  }

  @Test("A file is replaced only if it is still the version that the client has read")
  func changes() throws {
    func writing(_ headers: [String: String], over present: FileInfo?) throws -> ChangeCondition.ConditionalWrite? {
      let request = try #require(RequestHead(method: "PUT", target: "/dav/f", headers: headers))
      return ChangeCondition(putting: request).permittedWrite(over: present)
    }
    var present = info()
    present.contentToken = "a1"
    let tag = EntityTag(present)
    #expect(EntityTag(tag.description) == tag)
    for text in ["", "\"\"", "\"1-7\"", "W/\(tag)", "1-7-1", "\"1-7-x\"", "\""] {
      #expect(EntityTag(text) == nil, "\(text)")
    }

    #expect(try writing([:], over: present) == .replacing && writing([:], over: nil) == .replacing)
    #expect(try writing(["if-none-match": "*"], over: nil) == .creating)
    #expect(try writing(["if-none-match": "*"], over: present) == nil)
    #expect(try writing(["if-match": "*"], over: present) == .replacingUnchanged(.any))
    #expect(try writing(["if-match": "*"], over: nil) == nil)
    // A new version may differ in attributes only.
    var later = present
    later.version += 2
    let expected = ChangeCondition.ConditionalWrite.replacingUnchanged(ReplacedFile(present))
    for headers in [["if-match": "\"x\", \(tag)"], ["if": "(<urn:a> [\(tag)])"]] {
      #expect(
        try writing(headers, over: present) == expected
          && writing(headers, over: later) == .replacingUnchanged(ReplacedFile(later)))
      #expect(try writing(headers, over: nil) == nil)
    }
    #expect(try writing(["if-match": "\"1-8-1\""], over: present) == nil)
    #expect(try writing(["if": "(<urn:a>)"], over: present) == .replacing)
    // If-None-Match uses weak comparison.
    for tags in ["\(tag)", "\"x\", W/\(tag)"] {
      #expect(try writing(["if-none-match": tags], over: present) == nil, "\(tags)")
      #expect(try writing(["if-none-match": tags], over: later) == .replacing, "\(tags)")
      #expect(try writing(["if-none-match": tags], over: nil) == .replacing, "\(tags)")
    }
    // Both conditions must hold.
    for tags in ["*", "\(tag)"] {
      let headers = ["if-match": tags, "if-none-match": "*"]
      #expect(try writing(headers, over: present) == nil && writing(headers, over: nil) == nil, "\(tags)")
    }
    #expect(try writing(["if": "(<urn:a> [\(tag)])", "if-none-match": "*"], over: present) == nil)
    let time = HTTPDate.text(present.modified)
    #expect(try writing(["if-unmodified-since": time], over: present) == expected)
    #expect(try writing(["if-unmodified-since": "Thu, 01 Jan 1970 00:00:00 GMT"], over: present) == nil)
  }

  @Test("A tag from before a restore matches no other content", arguments: [true, false], [true, false])
  func restored(hadToken: Bool, hasToken: Bool) throws {
    var (before, same) = (info(), info())
    (before.contentToken, same.contentToken) = (hadToken ? "a1" : nil, hasToken ? "a1" : nil)
    var other = same
    other.contentToken = hasToken ? "b2" : nil
    if !(hadToken && hasToken) { other.changed = Timestamp(nanoseconds: before.changed.nanoseconds + 1) }
    let condition = ChangeCondition(
      try #require(RequestHead(method: "PUT", target: "/dav/f", headers: ["if-match": "\(EntityTag(before))"])))
    #expect(condition.holds(for: same) && condition.permittedWrite(over: same) != nil && same.isSameVersion(as: before))
    #expect(!condition.holds(for: other) && condition.permittedWrite(over: other) == nil)
    #expect(!other.isSameVersion(as: before) && EntityTag(other) != EntityTag(before))
  }

  @Test("Only the version that the client expects is removed, moved or copied")
  func otherChanges() throws {
    let present = info()
    let tag = EntityTag(present)
    func holds(_ headers: [String: String], for present: FileInfo?) throws -> Bool {
      let request = try #require(RequestHead(method: "DELETE", target: "/dav/f", headers: headers))
      return ChangeCondition(request).holds(for: present)
    }
    #expect(try holds([:], for: nil) && holds([:], for: present))
    #expect(try holds(["if-match": "\(tag)"], for: present) && !holds(["if-match": "\(tag)"], for: nil))
    #expect(try !holds(["if-match": "W/\(tag)"], for: present))
    #expect(try !holds(["if-none-match": "W/\(tag)"], for: present) && holds(["if-none-match": "W/\(tag)"], for: nil))
    #expect(try !holds(["if-match": "\(tag)", "if-none-match": "*"], for: present))
    let time = HTTPDate.text(present.modified)
    #expect(try !holds(["if-unmodified-since": time, "if-none-match": "\(tag)"], for: present))
  }

  @Test("A locked file cannot be changed by others until the lock ends")
  func locks() throws {
    let (locks, now) = (DAVLocks(), ContinuousClock.now)
    func path(_ text: String) throws -> WebPath { try #require(WebPath(tree: text)) }
    func take(_ text: String, isDeep: Bool = true, isShared: Bool = false) throws -> DAVLocks.Lock? {
      locks.acquire(try path(text), isDeep: isDeep, isShared: isShared, owner: "", seconds: 60, now: now)
    }
    let lock = try #require(try take("/a"))
    #expect(try take("/a/b") == nil && take("/") == nil && take("/a", isShared: true) == nil)
    #expect(
      try !locks.allowsChange([], to: path("/a/b"), now: now)
        && locks.allowsChange([lock.token], to: path("/a/b"), now: now))
    #expect(
      try locks.allowsChange([], to: path("/ab"), now: now)
        && !locks.allowsChange([], to: path("/"), isDeep: true, now: now))
    #expect(try locks.refresh([lock.token], on: path("/a"), seconds: 120, now: now + .seconds(59)) != nil)
    #expect(try locks.covering(path("/a"), now: now + .seconds(100)).count == 1)
    #expect(try locks.covering(path("/a"), now: now + .seconds(200)).isEmpty)

    // While a file is replaced, clients can lock other files, but neither this one nor its directory with all files.
    let change = DAVLocks.Change(to: try path("/d/f"))
    #expect(locks.begin(change, with: [], now: now))
    #expect(try take("/d/f") == nil && take("/d/f", isShared: true) == nil && take("/d") == nil)
    #expect(try take("/d", isDeep: false) != nil && take("/d/g") != nil)
    locks.end(change)
    let taken = try #require(try take("/d/f"))
    #expect(!locks.begin(change, with: [], now: now) && locks.begin(change, with: [taken.token], now: now))
    locks.end(change)

    let (first, second) = (try take("/s", isShared: true), try take("/s", isShared: true))
    #expect(first != nil && second != nil && first?.token != second?.token)
    #expect(try locks.release(#require(first).token, on: path("/s")) && !locks.release("urn:x", on: path("/s")))
  }

  @Test("At most 64 shared locks cover a path")
  func sharedLocks() throws {
    let locks = DAVLocks()
    let taken = try (0..<70).compactMap { index in
      let path = try #require(WebPath(tree: ["/", "/a", "/a/b"][index % 3]))
      return locks.acquire(path, isDeep: true, isShared: true, owner: "", seconds: 60)
    }
    #expect(taken.count == 64)
  }

  @Test("A namespace counts for each name that uses it, and a repeated property is answered once")
  func repeatedNames() throws {
    func document(_ length: Int, _ content: String) -> [UInt8] {
      Array("<propfind xmlns='DAV:' xmlns:x='\(String(repeating: "u", count: length))'>\(content)</propfind>".utf8)
    }
    let names = "<prop>\((0..<50).map { "<x:a\($0)/>" }.joined())</prop>"
    #expect(try DAVProperties.PropertyRequest(document(300, names)) != nil)
    #expect(throws: XMLReader.Fault.limitExceeded) { try DAVProperties.PropertyRequest(document(400, names)) }
    for content in [names, "<a\((0..<50).map { " x:a\($0)=''" }.joined())/>"] {
      #expect(throws: XMLReader.Fault.limitExceeded) { try XMLReader.read(document(3_000, content)) }
    }
    #expect(
      try DAVProperties.PropertyRequest(document(1, "<prop><x:a/><getetag/><x:a/></prop>"))
        == .some([.init("u", "a"), .dav("getetag")]))

    let stored = try self.read("<a xmlns:x='\(String(repeating: "u", count: 200))'>\(names)</a>")
    let written = Array(stored.standaloneXML.utf8)
    #expect(DAVProperties.storedElement(in: "user.webdav.{}a", value: written) == stored)
    #expect(DAVProperties.storedElement(in: "user.webdav.{}b", value: written) == nil)
    #expect(DAVProperties.storedElement(in: "user.webdav.{DAV:}propfind", value: document(200, names)) == nil)
  }
}
