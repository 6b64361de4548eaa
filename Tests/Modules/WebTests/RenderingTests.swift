// SPDX-License-Identifier: Apache-2.0

import Administration
import Trees
import BlocktreeClient
import Testing
import Web

/// Answers with the texts of the command line.

func source(_ html: HTML) -> String { String(decoding: html.bytes, as: UTF8.self) }

func info(
  _ type: FileType = .file, mode: FileMode = 0o640, size: UInt64 = 3, owner: String = "/people/ann",
  group: String = "/people", access: [AccessEntry] = []
) -> FileInfo {
  let time = Timestamp(seconds: 1_700_000_000, fraction: 0)
  return FileInfo(
    id: FileID(generation: 1, inode: 7), type: type, size: size, version: 1, linkCount: 1, mode: mode, owner: owner,
    group: group, access: access, modified: time, changed: time, accessed: time, created: time, storedByteCount: size)
}

@Suite("Pages")
struct RenderingTests {
  @Test("Names are escaped and never become markup")
  func escaping() {
    let name = #"<script>alert("1")</script>&'"#
    let html = source(HTML("a", ["title": name, "hidden": nil], .text(name), HTML("br", [:])))
    let escaped = "&lt;script&gt;alert(&quot;1&quot;)&lt;/script&gt;&amp;&#39;"
    #expect(html == "<a title=\"\(escaped)\">\(escaped)<br></a>")
  }

  @Test("Special characters are escaped even before a combining accent")
  func accents() {
    let html = source(HTML("a", ["title": "\"\u{301} onclick=x"], "<\u{301}b>"))
    #expect(html == "<a title=\"&quot;\u{301} onclick=x\">&lt;\u{301}b&gt;</a>")
  }

  static let names = [
    "日本語.txt", "قائمة.pdf", "Ünïcödé", "e\u{301}", "👩‍👩‍👧", "a b", "100%.txt", "#?&=.html", "\u{202E}gpj.exe", "new\nline",
    "<img src=x onerror=alert(1)>", #""><script>x"#, LocalNameEncoding.stored([0x63, 0x61, 0x66, 0xE9]),
  ]

  @Test("Names in every script are listed and linked", arguments: names)
  func table(name: String) throws {
    let entry = DirectoryEntry(name: name, id: FileID(generation: 1, inode: 7), type: .file, info: info())
    let html = try listing([entry])
    let path = WebPath.root.appending(name)
    #expect(html.contains("href=\"/files\(path.encoded)\""))
    #expect(WebPath(encoded: path.encoded) == path)
    #expect(html.contains("<bdi>\(source(.text(Terminal.escaped(name))))</bdi>"))
    #expect(!html.contains("<script") && !html.contains("<img") && !html.contains("\u{202E}"))
  }

  @Test("Times name their zone, for readers without scripts")
  func time() throws {
    #expect(try listing([listed("a")]).contains(">2023-11-14 22:13 UTC</time>"))
  }

  @Test("Sharing with everyone is a grant, and its end includes the group of all principals")
  func sharing() {
    #expect(info(mode: 0o644).grantToAll == nil && info(mode: 0o644).grantOpenToAll == 4)
    #expect(info(.directory).grantOpenToAll == 5)
    #expect(info(access: [AccessEntry(path: "/", isGroup: true, permission: 2)]).grantOpenToAll == 6)
    #expect(info(mode: 0o644, group: "/").modeClosedToAll == 0o600)
    #expect(info(.directory, mode: 0o2775, group: "/").modeClosedToAll == 0o2700)
    #expect(info(mode: 0o664, group: "/people").modeClosedToAll == 0o660)
  }

  @Test("A domain is shown as a tree with its problems and the commands that solve them")
  func domain() throws {
    var picture = DomainStatus(domain: "abc", time: .now)
    var process = DomainStatus.Process(name: "/site-b/nas", health: .warning)
    (process.lag, process.usedByteCount, process.freeByteCount) = (12, 3 << 30, 1 << 30)
    picture.clusters = [
      .init(
        directory: "/", health: .well, leader: "/n1", spareCount: 1, processes: [.init(name: "/n1", health: .well)]),
      .init(directory: "/site-b", health: .failed, leader: nil, spareCount: -1, processes: [process]),
      .init(directory: "/site-b/lab", health: .well, leader: "/site-b/lab/x", spareCount: 0, processes: []),
    ]
    picture.findings = [.init(health: .failed, problem: "it <b>hangs</b>", remedy: "start it", command: "btnode run")]
    let html = source(DomainView(picture).html())
    #expect(html.contains("12 entries behind") && html.contains("value=\"75\"") && html.contains("no leader"))
    #expect(html.contains("it &lt;b&gt;hangs&lt;/b&gt;") && html.contains("<code>btnode run</code>"))
    #expect(!html.contains("All is well"))
    // Each directory is inside the previous one.
    let tree = try #require(html.firstRange(of: "class=\"tree\""))
    let ends = html[tree.upperBound...].matches(of: /<a href="([^"]+)"/).map { String($0.1) }
    #expect(ends == ["/files/", "/files/site-b/", "/files/site-b/lab/"])
    for (place, health) in [("/files/site-b/", "failed"), ("/files/site-b/lab/", "well")] {
      #expect(html.contains("</ul><ul><li><div class=\"cluster \(health)\"><a href=\"\(place)\">"))
    }
  }

  @Test("Each connection is listed once, whichever side reports it")
  func links() {
    var picture = DomainStatus(domain: "abc", time: .now)
    picture.links = [("/a", "/b", "kept"), ("/b", "/a", "kept"), ("/a", "/b", "called back")].map {
      .init(process: $0, peer: $1, kind: $2, byteCount: 9, age: .seconds(3))
    }
    #expect(source(DomainView(picture).html()).matches(of: /<tr><td><bdi>\/a/).count == 2)
  }

  @Test("The former versions of a file are listed, latest first, and can be restored", arguments: names)
  func versions(name: String) throws {
    func entry(_ number: Int64, _ original: String) -> DirectoryEntry {
      let time = Timestamp(seconds: number, fraction: 0)
      let item = TrashItem(name: ".trash-\(number)", originalName: original, removed: time, keptUntil: time)
      return DirectoryEntry(
        name: item.name, id: FileID(generation: 1, inode: 7), type: .file, info: info(), trash: item)
    }
    let file = try #require(WebPath(tree: "/d")).appending(name)
    let entries = [entry(1, name), entry(3, name)]
    let html = source(VersionsTable(file: file, entries: entries).html())
    #expect(html.matches(of: /name="place" value="([^"]+)"/).map { String($0.1) } == ["/d/.trash-3", "/d/.trash-1"])
    #expect(!html.contains("<script") && !html.contains("<img"))
    #expect(!source(VersionsTable(file: file, entries: entries, isReadOnly: true).html()).contains("<form"))
    #expect(source(VersionsTable(file: file, entries: []).html()).contains("There are no previous versions."))
  }

  @Test("The page does not say that removed files are deleted if it does not know that")
  func retention() {
    #expect(RetentionTime.sentence(nil) == "It is unknown how long deleted files stay in this trash.")
    #expect(RetentionTime.sentence(0) == "The trash is off here: files are deleted permanently.")
    #expect(RetentionTime.sentence(86_400) == "Deleted files stay in the trash for 1 day, unless space runs out.")
    #expect([30 * 86_400, 3_600, 90].map(RetentionTime.text) == ["30 days", "1 hour", "90 seconds"])
  }

  @Test("Certificates that expire soon are marked")
  func people() {
    let now = Timestamp(seconds: 1_700_000_000, fraction: 0)
    func person(_ path: String, days: Int64) -> DomainPeopleList.Person {
      .init(path: path, expires: Timestamp(seconds: now.seconds + days * 86_400, fraction: 0))
    }
    var ann = person("/people/ann", days: 300)
    ann.rights = [.init(directory: "/projects", kind: .permission(7))]
    let list = DomainPeopleList(people: [ann, person("/people/bob", days: 3), person("/people/eve", days: -1)])
    let html = source(PeopleView(list).html(now: now))
    #expect(html.matches(of: /class="warned"/).count == 1 && html.matches(of: /class="failed"/).count == 1)
    #expect(html.contains("read and write <a href=\"/files/projects/?about\">"))
  }

  /// The rights of `/people/ann` in a directory of `/people/bob` with the mode 0750.
  private func kinds(group: String, _ access: [AccessEntry] = []) -> [DomainPeopleList.Right.Kind]? {
    self.kinds(of: "/people/ann", info(.directory, mode: 0o750, owner: "/people/bob", group: group, access: access))
  }

  private func kinds(of person: String, _ folder: FileInfo, below mode: FileMode = 0o755) -> [DomainPeopleList.Right
    .Kind]?
  {
    let root = try? AccessReport(root: info(.directory, mode: mode, owner: "/owner", group: "/"))
    return root?.entry("folder", folder).map { PeopleSearch.kinds(of: person, $0) }
  }

  @Test("A person's own entry overrides the group's, and a closed directory above limits both")
  func limitedPermissions() {
    let group = AccessEntry(path: "/people", isGroup: true, permission: 7)
    let own = { AccessEntry(path: "/people/ann", isGroup: false, permission: $0) }
    #expect(self.kinds(group: "/teams", [group, own(5)]) == [.permission(5)])
    let folder = info(.directory, mode: 0o700, owner: "/people/bob", access: [own(7)])
    #expect(self.kinds(of: "/people/ann", folder, below: 0o700) == [.permission(4)])
  }

  @Test("A person is not a member of the group with the person's own path")
  func membership() {
    #expect(self.kinds(group: "/people") == [.permission(5)])
    #expect(self.kinds(group: "/people/ann") == [])
    #expect(self.kinds(group: "/teams", [AccessEntry(path: "/people/ann", isGroup: true, permission: 7)]) == [])
  }

  @Test("Permissions that everyone in the domain has are not listed for each person")
  func commonPermissions() {
    #expect(self.kinds(group: "/") == [])
    #expect(self.kinds(group: "/teams", [AccessEntry(path: "/", isGroup: true, permission: 5)]) == [])
    func entry(_ permission: UInt8) -> AccessEntry {
      AccessEntry(path: "/people/ann", isGroup: false, permission: permission)
    }
    #expect(self.kinds(group: "/", [entry(5)]) == [])
    #expect(self.kinds(group: "/", [entry(7)]) == [.permission(7)])
  }

  @Test("In a shared folder, roles are listed instead of ownership and modes")
  func roles() {
    var folder = info(.directory, mode: 0o777, owner: "/people/ann")
    folder.share = FolderShare(manager: "/eve", members: [.init(person: "/people/bob", mayWrite: false)])
    #expect(self.kinds(of: "/people/ann", folder) == [])
    #expect(self.kinds(of: "/people/bob", folder) == [.member(mayWrite: false)])
    #expect(self.kinds(of: "/eve", folder) == [.manager])
  }

  @Test("Only text gets a preview")
  func preview() {
    #expect(TextPreview.text(Array("Grüße\n".utf8), isWhole: true) == "Grüße\n")
    // Cut off within a character, or after one.
    for (character, byteCount) in [("ü", 2), ("語", 3), ("👩", 4)] {
      let bytes = Array("\(character)\(character)".utf8)
      for cut in 1..<byteCount {
        #expect(TextPreview.text(bytes.dropLast(cut), isWhole: false) == character)
      }
      #expect(TextPreview.text(bytes, isWhole: false) == "\(character)\(character)")
    }
    #expect(TextPreview.text([0x7F, 0x45, 0x4C, 0x46, 0, 1], isWhole: true) == nil)
    #expect(TextPreview.text(Array(0x80...0xFF), isWhole: true) == nil)
  }
}
