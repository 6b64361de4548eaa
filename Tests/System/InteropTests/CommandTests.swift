// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing

/// Runs the program against a real node, as people and scripts do.
@Suite("btrpc", .needsMake, .serialized, .scene(withShare: true), .timeLimit(.minutes(15)), .timed)
struct CommandTests {
  private let scene: Scene
  /// The directory of the program's local files.
  private let scratch: Scratch
  private var local: String { self.scratch.path }

  init() throws {
    self.scene = try Scene.current
    self.scratch = try Scratch()
  }

  // MARK: Files

  @Test("btrpc copies a directory tree there and back, with links, modes and times", arguments: Workplace.allCases)
  func trees(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      mkdir -p tree/sub/deep 'tree/a b/é'
      head -c 300000 /dev/urandom > tree/large
      for number in 1 2 3; do echo $number > tree/sub/$number; done
      : > tree/empty
      echo text > 'tree/a b/é/c d'
      ln -s ../large tree/sub/link
      ln -s nowhere tree/dangling
      chmod 0640 tree/sub/1
      chmod 0755 tree/sub/2
      chmod 0700 tree/sub/deep
      touch --date 2001-02-03T04:05:06.789 tree/sub/3 tree/sub/deep

      btrpc mkdir \(top)/trees
      btrpc put -r tree \(top)/trees
      btrpc get -r \(top)/trees/tree back
      diff --recursive --no-dereference tree back
      list() { (cd $1 && find . -printf '%P %y %m %l ' -type f,d -printf '%T@' , -printf '\\n' | sort); }
      list tree > before
      list back > after
      diff before after

      btrpc put tree/large tree/empty \(top)/trees
      mkdir some
      btrpc get \(top)/trees/large \(top)/trees/empty some
      cmp some/large tree/large
      test -f some/empty
      btrpc put -r tree \(top)/trees   # Once more, over what is there.
      """)
  }

  @Test(
    "'get -r' adds files to existing directories, and leaves their permissions alone", arguments: Workplace.allCases)
  func existingDirectories(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      btrpc mkdir -p -m 0755 \(top)/merged/closed \(top)/merged/new
      echo text | btrpc put - \(top)/merged/closed/file
      mkdir -m 0700 merged merged/closed
      btrpc get -r \(top)/merged .
      test "$(stat --format %a merged merged/closed merged/new | xargs)" = '700 700 755'
      test "$(cat merged/closed/file)" = text
      """)
  }

  @Test("'put -r' makes a stored tree equal to the local one, the second time, too", arguments: Workplace.allCases)
  func again(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      mkdir -p l/objects l/closed
      echo x > l/objects/1
      ln l/objects/1 l/objects/2
      echo deep > l/closed/f
      chmod 0444 l/objects/1
      ln -s ../shared l/conf
      printf bytes > "l/caf$(printf '\\351')"
      truncate --size 1G l/image
      printf end >> l/image
      touch --date 1970-01-01T00:00:00Z l/closed/f
      touch --date 2400-01-01T12:00Z l/objects
      touch --no-dereference --date 2001-02-03T12:00Z l/conf
      chmod 0555 l/closed

      btrpc mkdir \(top)/again
      echo shared | btrpc put - \(top)/again/shared
      btrpc put -r l \(top)/again/new/
      btrpc put -r l/. \(top)/again/new   # Once more: its owner may not write all of it.
      test "$(btrpc --json stat \(top)/again/new/objects/2 | grep --only-matching '"links" : 2')"
      btrpc --json stat \(top)/again/new/closed/f | grep --quiet '"modified" : "1970-01-01T00:00:00.000000000Z"'
      btrpc --json stat \(top)/again/new/objects | grep --quiet '"modified" : "2400-01-01'
      btrpc --json stat \(top)/again/new/conf | grep --quiet '"modified" : "2001-02-03'
      btrpc --json stat \(top)/again/new/closed | grep --quiet '"mode" : "0555"'
      test "$(btrpc cat "\(top)/again/new/caf$(printf '\\351')")" = bytes
      btrpc ls \(top)/again/new | cmp - <(LC_ALL=C ls l)
      test "$(btrpc cat --offset 1073741820 \(top)/again/new/image | tr '\\0' 0)" = 0000end

      rm l/conf
      echo mine > l/conf
      btrpc put -r l/. \(top)/again/new
      test "$(btrpc cat \(top)/again/shared \(top)/again/new/conf | xargs)" = 'shared mine'
      chmod 0755 l/closed
      """)
  }

  @Test("btrpc copies what it can of a tree, and names the rest", arguments: Workplace.allCases)
  func left(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      "mkdir -p p/d q; echo 1 > p/a; echo 2 > p/d/z; mkfifo p/pipe; echo 3 > q/a; btrpc mkdir \(top)/left")
    let long = String(repeating: "\\351", count: 200)
    let copy = try await top.shell(self.scratch).run("echo 4 > p/d/\"$(printf '\(long)')\"; btrpc put -r p \(top)/left")
    #expect(copy.status == 1)
    #expect(copy.errors.contains("longer than 255 bytes") && copy.errors.contains("a pipe was left out: p/pipe"))
    #expect(try await top.shell(self.scratch).succeed("btrpc cat \(top)/left/p/a \(top)/left/p/d/z") == "1\n2\n")
    let both = try await top.shell(self.scratch).run("btrpc put p/a q/a \(top)/left")
    #expect(both.status == 1 && both.errors.contains("as it would overwrite \(top)/left/a, which was just written"))
    #expect(try await top.shell(self.scratch).succeed("btrpc cat \(top)/left/a") == "1\n")
  }

  @Test("a file that belongs to a group of this machine is not opened to the whole domain")
  func groups() async throws {
    try await self.shell(
      """
      umask 022
      btrpc user add /g-bob --create-profile bob
      bob() { btrpc --profile bob "$@" > /dev/null; }
      mkdir -p g/d
      echo x > g/mine
      echo x > g/d/file
      echo x > g/all
      chmod 0640 g/mine
      chmod 0660 g/d/file
      chmod 0750 g/d
      btrpc put -r g /
      btrpc put g/mine /g-mine
      btrpc put g/all /g-all
      btrpc ln /g-all /g-all-too
      btrpc put -p g/mine /g-all   # It was open, and is not any more.
      for file in /g/mine /g/d/file /g-mine /g-all; do
        denied bob cat $file || { btrpc ls -l / /g /g/d >&2; exit 1; }
      done
      denied bob ls /g/d
      bob cat /g/all
      bob cat /g-all-too   # Another name of the replaced file, which is as open as before.
      btrpc get -r /g back
      test "$(cd back && stat --format %a mine d d/file all | xargs)" = '640 750 660 644'

      # A directory that belongs to a group shares what is put there.
      btrpc mkdir /g-team
      btrpc user add /g-team/ann --create-profile ann
      btrpc mkdir /g-shared
      btrpc chown :/g-team /g-shared
      btrpc put g/mine /g-shared
      btrpc --profile ann cat /g-shared/mine
      denied bob cat /g-shared/mine
      # A file that is there keeps its mode unless -p says otherwise.
      btrpc chmod 0644 /g-mine
      btrpc put g/mine /g-mine
      bob cat /g-mine
      """)
  }

  @Test("btrpc makes no local setuid file from one in the domain", arguments: Workplace.allCases)
  func setuid(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      mkdir set
      echo >> set/file
      btrpc mkdir \(top)/set
      btrpc put set/file \(top)/set
      btrpc chmod 6755 \(top)/set/file
      btrpc chmod 3777 \(top)/set
      btrpc --json stat \(top)/set/file | grep --quiet '"mode" : "6755"'
      btrpc get -r \(top)/set got
      btrpc get -p \(top)/set/file kept
      head -c 300000 /dev/zero | btrpc put -m 4755 - \(top)/set/large
      btrpc chmod 4755 \(top)/set/large
      btrpc get -p \(top)/set/large large
      test "$(stat --format %a got got/file kept large | xargs)" = '777 755 755 755'
      """)
  }

  @Test("btrpc copies from standard input and to standard output", arguments: Workplace.allCases)
  func streams(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      head -c 300000 /dev/urandom > large
      btrpc put -m 0600 - \(top)/stream < large
      btrpc cat \(top)/stream | cmp - large
      btrpc get \(top)/stream - | cmp - large
      btrpc cat --offset 299990 --count 100 \(top)/stream | cmp - <(tail -c 10 large)
      printf one | btrpc put - \(top)/one
      printf two | btrpc put - \(top)/two
      test "$(btrpc cat \(top)/one \(top)/two)" = onetwo
      : | btrpc put - \(top)/one
      btrpc cat \(top)/one | cmp - /dev/null
      """)
    // btrpc reports no error when its reader goes away.
    let end = try await top.shell(self.scratch).run(
      "btrpc cat \(top)/stream | head -c 1 > first; exit ${PIPESTATUS[0]}")
    #expect(end.errors.isEmpty)
  }

  @Test("btrpc makes, renames, links and removes files", arguments: Workplace.allCases)
  func names(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      btrpc mkdir -p -m 0750 \(top)/names/a/b
      printf 1 | btrpc put - \(top)/names/1
      printf 2 | btrpc put - \(top)/names/2
      btrpc mv \(top)/names/1 \(top)/names/2
      test "$(btrpc cat \(top)/names/2)" = 1
      btrpc mv \(top)/names/2 \(top)/names/a
      btrpc ln \(top)/names/a/2 \(top)/names/hard
      btrpc ln -s a/2 \(top)/names/soft
      test "$(btrpc cat \(top)/names/hard \(top)/names/soft)" = 11
      btrpc ln -s -f a \(top)/names/soft
      printf 3 | btrpc put - '\(top)/names/a/3 %'
      btrpc mkdir \(top)/named
      btrpc ln "bt://\(top.scene.owner.domain)\(top)/names/a/3%20%25" \(top)/named
      test "$(btrpc ls \(top)/named)" = '3 %'
      btrpc rm '\(top)/names/a/3 %'
      """)
    #expect(
      try await top.shell(self.scratch).succeed("btrpc tree \(top)/names") == """
        \(top)/names
        ├── a
        │   ├── 2
        │   └── b
        ├── hard
        └── soft -> a

        2 directories, 3 files

        """)
    #expect(
      try await top.shell(self.scratch).succeed("btrpc ls \(top)/names \(top)/names/a")
        == "\(top)/names:\na\nhard\nsoft\n\n\(top)/names/a:\n2\nb\n")
    try await top.shell(self.scratch).succeed(
      """
      btrpc rm \(top)/names/soft
      btrpc rm -d \(top)/names/a/b
      btrpc rm -r \(top)/names
      btrpc rm -f \(top)/names
      """)
    #expect(try await top.shell(self.scratch).run("btrpc stat \(top)/names").status == 1)
  }

  private struct File: Decodable {
    var path: String?
    var name: String?
    var type: String
    var size: UInt64
    var mode: String
    var owner: String
    var group: String
    var links: Int
    var modified: String
    var target: String?
  }

  @Test("btrpc describes files, for people and for programs")
  func descriptions() async throws {
    try await self.shell(
      """
      btrpc mkdir -m 0755 /told
      printf 12345 | btrpc put - /told/file
      btrpc ln -s file /told/link
      btrpc chmod u+x,go-r /told/file
      btrpc chown /alice:/told /told/file
      """)
    let lines = try await self.shell("btrpc ls -l /told").split(separator: "\n")
    #expect(lines.count == 2)
    let row = /^-rwx------  1  \/alice  \/told  5  [0-9-]{10} [0-9:]{5}  file$/
    #expect(lines.first?.contains(row) == true, "\(lines)")
    #expect(lines.last?.hasPrefix("lrwxrwxrwx") == true && lines.last?.hasSuffix("link -> file") == true, "\(lines)")

    let files = try await self.run("btrpc --json ls -l /told").json([File].self)
    #expect(files.map(\.path) == ["/told/file", "/told/link"] && files.map(\.name) == ["file", "link"])
    #expect(files.map(\.type) == ["file", "symbolic-link"] && files.map(\.target) == [nil, "file"])
    let file = try await self.run("btrpc stat --json /told/file").json(File.self)
    #expect(file.size == 5 && file.mode == "0700" && file.owner == "/alice" && file.group == "/told")
    #expect(file.links == 1 && file.modified.contains(/^2[0-9]{3}-.*T.*\.[0-9]{9}Z$/))
    #expect(try await self.run("btrpc stat --json /told /told/link").json([File].self).count == 2)
    #expect(try await self.shell("btrpc stat /told/file").contains(/(?m)^size: +5 bytes$/))

    try await self.shell("btrpc chmod -R go-rx /told && btrpc chown -R /owner /told")
    let changed = try await self.run("btrpc stat --json /told /told/file").json([File].self)
    #expect(changed.map(\.mode) == ["0700", "0700"] && changed.map(\.owner) == ["/owner", "/owner"])
  }

  // MARK: The domain and its stored data

  private struct Status: Decodable {
    var member: String
    var role: String
    var caller: String?
    var sectorSize: Int
  }

  private struct Room: Decodable {
    var totalBytes: UInt64
    var freeBytes: UInt64
  }

  private struct Report: Decodable {
    var isGood: Bool
    var sectors: Int
    var signers: [String]
  }

  private struct Block: Decodable {
    var index: Int
    var isHole: Bool
    var bytes: Data
  }

  private struct Anything: Decodable {}

  @Test("btrpc shows the state of the process, and the free space")
  func status() async throws {
    let status = try await self.run("btrpc status --json").json(Status.self)
    #expect(status.member == "/node1" && status.role == "leader" && status.caller == "/owner")
    #expect(status.sectorSize == 4_096)
    #expect(try await self.run("btrpc --anonymous status").status == 1)
    #expect(try await self.shell("btrpc status").contains("answered by:  /node1, leader of generation 1\n"))
    let rooms = try await self.run("btrpc df --json").json([Room].self)
    #expect(rooms.count == 1 && rooms.allSatisfy { $0.freeBytes > 0 && $0.freeBytes <= $0.totalBytes })
    #expect(try await self.shell("btrpc df /").hasPrefix("Path  Generation"))
    #expect(try await self.shell("btrpc user list").contains("/alice"))
    for command in ["user list", "node list", "profile show", "rpc --list", "tree /"] {
      let end = try await self.run("btrpc --json \(command)")
      #expect(end.status == 0 && (try? JSONSerialization.jsonObject(with: Data(end.output.utf8))) != nil, "\(end)")
    }
  }

  @Test("Names that differ only in the encoding of an accent are different files", arguments: Workplace.allCases)
  func accents(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      #"""
      one=$(printf 'Caf\303\251') other=$(printf 'Cafe\314\201')
      mkdir -p accents/"$one".d accents/"$other".d
      printf 1 > accents/"$one"; printf 2 > accents/"$other"
      printf 3 > accents/"$one".d/f; printf 4 > accents/"$other".d/f
      btrpc put -r accents \#(top)/accents
      btrpc get -r \#(top)/accents back
      diff -r accents back
      btrpc mkdir \#(top)/accents/moved
      btrpc mv "\#(top)/accents/$one" "\#(top)/accents/$other" \#(top)/accents/moved
      test "$(btrpc cat "\#(top)/accents/moved/$one" "\#(top)/accents/moved/$other")" = 12
      btrpc ln -f "\#(top)/accents/moved/$one" "\#(top)/accents/moved/$other"
      test "$(btrpc cat "\#(top)/accents/moved/$other")" = 1
      btrpc rm "\#(top)/accents/moved/$one"
      test "$(btrpc ls \#(top)/accents/moved)" = "$other"
      """#)
  }

  @Test("Credentials are also listed by a path with the domain, without a problem")
  func credentialsByURI() async throws {
    let root = "bt://\(try self.scene.owner.domain)/"
    for (kind, name) in [("user", "owner"), ("node", "node1")] {
      let row = try await self.shell("btrpc \(kind) list \(root) | grep '^\(root)\(name) '")
      #expect(!row.contains("!"), "\(row)")
    }
  }

  @Test("btrpc shows and verifies the stored sectors of a file", arguments: Workplace.allCases)
  func sectors(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      head -c 10000 /dev/zero | btrpc put - \(top)/sectors
      btrpc sector read \(top)/sectors --index 0 --count 3 --output sealed
      test $(stat --format %s sealed) = 12288
      test $(tr -d '\\0' < sealed | wc -c) -gt 12000   # Nothing of what was written can be seen.
      btrpc sector read \(top)/sectors --index 1 | cmp - <(tail -c +4097 sealed | head -c 4096)
      btrpc sector inode \(top)/sectors | grep --quiet \(top.person)
      """)
    let blocks = try await top.shell(self.scratch).run("btrpc sector read --json \(top)/sectors --index 2 --count 2")
      .json([Block].self)
    #expect(blocks.map(\.index) == [2, 3] && blocks.map(\.isHole) == [false, true])
    #expect(blocks.first?.bytes.count == 4_096)
    let reports = try await top.shell(self.scratch).run("btrpc sector verify --json \(top)/sectors \(top)/").json(
      [Report].self)
    #expect(reports.map(\.isGood) == [true, true] && reports.first?.sectors == 3)
    #expect(reports.first?.signers.isEmpty == false)
    _ = try await top.shell(self.scratch).run("btrpc sector inode --json \(top)/sectors").json(Anything.self)
  }

  @Test("btrpc makes any call of the schema, with JSON in and out")
  func calls() async throws {
    let answer = try await self.run(#"btrpc rpc blocktree.v1.FilesystemService/Stat '{"path": "/"}'"#)
    #expect(try answer.json([String: [String: Anything]].self).keys.sorted() == ["info"])
    #expect(try await self.shell("btrpc rpc grpc.health.v1.Health/Check") == #"{"status":"SERVING"}"# + "\n")
    try await self.shell(
      """
      printf '%s\\n' '{"header": {"path": "/called"}}' '{"data": "Y2FsbGVk"}' '{"totalByteCount": 6}' \\
        | btrpc rpc blocktree.v1.FilesystemService/Write -
      test "$(btrpc cat /called)" = called
      btrpc rpc -d '{"header": {"path": "/short"}} {"data": "Y2FsbGVk", "totalByteCount": 6}' Write
      (btrpc rpc -d '{"header": {"path": "/short"}} {"data": "aGk="}' Write 2>&1 || true) | grep total_byte_count
      echo '{"path": "/short"}' | btrpc rpc -d @ blocktree.v1.FilesystemService.Stat | grep '"size":"6"'
      btrpc rpc Write '{"header": {"path": "/called"}, "data": "aGk="}'
      if btrpc rpc Write '{"header": {"path": "/called"}}'; then exit 1; fi
      test "$(btrpc cat /called)" = hi
      btrpc rpc Write '{"header": {"path": "/called"}, "data": ""}'
      test -z "$(btrpc cat /called)"
      btrpc rpc --describe StatRequest | grep 'string path = 1'
      test $(btrpc rpc --describe Write | wc -l) -le 60
      btrpc rpc --describe Write --all | grep 'known = 43'
      btrpc rpc --describe Write --json | grep announced_byte_count
      """)
  }

  @Test("btrpc lists, describes and calls the methods of an exposed server, with JSON in and out", .needs("python"))
  func exposedCalls() async throws {
    try await self.shell("'\(Installed.python)' '\(Installed.clients)/python/json_calls.py'")
  }

  // MARK: Failures

  @Test("btrpc fails with status 1 and one line on standard error that says what to do")
  func failures() async throws {
    try await self.shell(
      """
      btrpc mkdir -m 0700 /kept
      printf x | btrpc put -m 0600 - /kept/file
      btrpc ln /kept/file /kept/other
      """)
    let foreign = try "--profile \(self.scene.directory)/foreign/profile --address \(self.scene.address)"
    for (line, text) in [
      ("cat /missing", "/missing: the file does not exist"),
      ("ls /missing", "/missing: the file does not exist"),
      ("mkdir /kept", "choose another name"),
      ("mkdir /missing/new", "/missing/new: its parent directory does not exist"),
      ("put - /missing/new < /dev/null", "'btrpc mkdir -p' creates it"),
      ("put /etc/hostname /missing/new", "'btrpc mkdir -p' creates it"),
      ("rm /kept", "use -r"),
      ("get /kept", "use -r"),
      ("get /missing .", "/missing: the file does not exist"),
      ("put missing /x", "missing: No such file or directory"),
      ("mv /missing /x", "the file does not exist"),
      ("mv -n /kept/file /kept/other", "choose another name"),
      ("ln /missing /x", "the file does not exist"),
      ("cat /kept", "/kept: this is a directory"),
      ("ls /a/../b", "names . and .. are not allowed"),
      ("--anonymous cat /kept/file", "ask the owner for access"),
      ("--anonymous rm -r /kept", "ask the owner for access"),
      ("--profile /nonexistent ls", "name a profile directory"),
      ("--address 127.0.0.1:1 ls", "is the node running there"),
      ("\(foreign) ls", "of this domain?"),
      ("rpc blocktree.v1.FilesystemService/Stat '{'", "the JSON does not fit"),
      ("rpc blocktree.v1.FilesystemService/Stat '{\"path\": \"/missing\"}'", "the file does not exist"),
    ] {
      let end = try await self.run("btrpc \(line)")
      #expect(end.status == 1 && end.errors.contains(text), "\(line): \(end)")
      #expect(end.errors.hasPrefix("btrpc: ") && end.errors.dropLast().allSatisfy { $0 != "\n" }, "\(line): \(end)")
      let json = try await self.run("btrpc --json \(line)")
      let failure = try JSONSerialization.jsonObject(with: Data(json.errors.utf8)) as? [String: Any]
      #expect(json.status == 1 && end.errors == "btrpc: \(failure?["message"] as? String ?? "")\n", "\(line): \(json)")
      #expect(failure?["code"] is String && failure?["mayBeDone"] != nil, "\(line): \(json)")
    }
    // One failure does not keep btrpc from the other files.
    let some = try await self.run("btrpc cat /missing /kept/file")
    #expect(some.status == 1 && some.output == "x" && some.errors.contains("/missing"))
    // Nor from printing what it has done.
    for command in ["stat", "ls -d", "chmod u+r"] {
      let end = try await self.run("btrpc --json \(command) /kept/file /missing")
      #expect(end.status == 1 && end.errors.contains("/missing"), "\(command): \(end)")
      #expect(try JSONDecoder().decode([File].self, from: end.bytes).map(\.path) == ["/kept/file"], "\(command)")
    }
  }

  @Test("btrpc answers wrong usage with status 64, before it calls a process")
  func wrongUsage() async throws {
    for line in ["", "nonsense", "ls relative", "cat", "rm /", "rpc no.such/Call", "--timeout 0 ls", "chmod 99 /a"] {
      let end = try await self.run("BLOCKTREE_PROFILE=/nonexistent btrpc \(line)")
      // Without a command, btrpc prints help.
      #expect(end.status == (line.isEmpty ? 0 : 64), "\(line): \(end)")
      #expect((line.isEmpty ? end.output : end.errors).uppercased().contains("USAGE:"), "\(line): \(end)")
    }
  }

  // MARK: Running

  private var bash: Shell { Shell(directory: self.local, profile: "\(self.scene.directory)/node/profile") }

  /// Runs a script in which each command must succeed, and returns its output.
  @discardableResult
  private func shell(_ lines: String) async throws -> String { try await self.bash.succeed(lines) }

  /// Runs a script in the directory of local files, with the owner's profile.
  private func run(_ lines: String) async throws -> Program.End { try await self.bash.run(lines) }
}
