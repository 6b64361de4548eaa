// SPDX-License-Identifier: Apache-2.0

import Trees
import ArgumentParser
import BlocktreeClient
import Foundation
import Testing

@testable import ClientFixtures
@testable import btrpc

@Suite("The command line")
struct CommandLineTests {
  private func exitCode(_ arguments: [String]) -> Int32 {
    do {
      _ = try Btrpc.parseAsRoot(arguments)
      return 0
    } catch {
      return Btrpc.exitCode(for: error).rawValue
    }
  }

  @Test("Common options are accepted before and after the command's name")
  func commonOptions() throws {
    for arguments in [
      ["--profile", "/p", "--json", "ls", "-l", "/a"], ["ls", "--profile", "/p", "--json", "-l", "/a"],
      ["--profile", "/p", "ls", "-l", "/a", "--json"],
    ] {
      let command = try #require(try Btrpc.parseAsRoot(arguments) as? Ls)
      #expect(command.options.profileDirectory == "/p" && command.options.json, "\(arguments)")
    }
    let nested = try #require(
      try Btrpc.parseAsRoot(["--json", "sector", "verify", "1:2", "--profile", "/p"]) as? SectorVerify)
    #expect(nested.options.json && nested.options.profile == "/p")
  }

  /// Without an explicit name, the parser derives it from the type at run time. That takes a third of a millisecond
  /// for each command, and every start asks all commands.
  @Test("Each command has an explicit name")
  func names() {
    func unnamed(_ command: any ParsableCommand.Type) -> [String] {
      (command.configuration.commandName == nil ? ["\(command)"] : [])
        + command.configuration.subcommands.flatMap(unnamed)
    }
    #expect(unnamed(Btrpc.self) == [])
  }

  @Test("Completion finds the common options in an incomplete command line, however they are written")
  func optionsDuringCompletion() throws {
    for line in [
      "btrpc --profile /p ls /", "btrpc ls --profile=/p /", "btrpc ls -l --timeout x --profile = /p /",
      "btrpc --profile /q ls --profile=/p / -- --profile /r",
    ] {
      let words = line.split(separator: " ").map(String.init)
      #expect(try GlobalOptions(completing: words).profile == "/p", "\(line)")
    }
    for line in ["btrpc --address a:1 --anonymous --dns=d ls /", "btrpc --address = a : 1 ls --dns = d --anonymous"] {
      let options = try GlobalOptions(completing: line.split(separator: " ").map(String.init))
      #expect(options.address == ["a:1"] && options.dns == "d" && options.anonymous, "\(line)")
    }
    #expect(try GlobalOptions(completing: ["btrpc", "ls", "--profile"]).profile == nil)
  }

  @Test("The examples in the manual are valid")
  func examples() {
    let examples = [
      "ls", "ls -l /home/ann", "stat /a /b", "cat --offset 1048576 --count 4096 /disk.img", "get /home/ann/report.pdf",
      "get -r /home/ann/photos /tmp", "get /backup/shop.sql -", "put report.pdf /home/ann", "put -r photos /home/ann",
      "put - /backup/shop.sql", "put -m 0600 - /secret", "mkdir -p -m 0700 /home/ann/private/keys", "rm -r /build",
      "rm -f /a /b", "mv /inbox/1 /inbox/2 /archive", "ln /data/report.pdf /home/ann/report.pdf",
      "ln -s ../data /home/ann/data", "chmod 0600 /a", "chmod -R go-rwx /a", "chmod -- -x /a",
      "chmod u=rw,g-w,o=,+X /a", "chown /home/bob /a", "chown -R /home/bob:/teams/x /a", "chown :/teams/x /a", "df",
      "tree -L 2 -s /", "status", "sector inode 1:2", "sector read 1:17 --index 0 --output sealed.bin",
      "sector verify 1:17 /a", "node add /node2 --services sector,filesystem --request node2.request",
      "node add /site/node3 --services sector --request - --days 30", "node list /site1",
      "user add /people/bob --create-profile bob", "user add /people/eve --request eve.request", "user list",
      "user remove /people/bob", "user rm /people/bob", "node rm /node2",
      "node add /a --services vector --any-service --request r",
      "profile show", "profile request dir", "profile join dir --credential ann.join", "rpc --list",
      "rpc blocktree.v1.FilesystemService/Stat {}", "rpc grpc.health.v1.Health/Check",
      "--anonymous --timeout 5 --address a:1 --address b:2 ls /", "cat --sealed /a/b", "get --sealed /a/b c",
      "grant /a /people/bob", "grant /a /people/bob --permission rwx", "grant /a /people --group", "grant /a --parent",
      "grant /a /people/bob --key --permission rx", "revoke /a /people/bob --wait", "revoke /a /people --group",
      "revoke /a --parent", "rekey /a --wait", "tasks", "tasks /a --wait --quiet", "node drain /site-b --wait",
      "node drain /site-b --cancel", "mount /projects /home/ann/projects",
      "mount --read-only --allow-other --cache 1.5 / /mnt", "mount --list", "mount --status m", "mount --owners o / m",
      "mount --cache-size 16 / m", "mount --keep /a m", "mount --keep --keep-size 5 /a m", "mount --forget /a",
      "mount --foreground / /mnt", "umount /mnt", "umount --lazy /mnt /home/ann/projects",
      "doctor", "--json doctor /site-b", "web", "web /home/ann --read-only --no-browser --port 8017 --password-file p",
      "rm --permanent /a", "trash keep /projects 30d", "trash keep /a above",
      "trash list", "--json trash list /projects", "trash restore /a/b --to /c", "trash restore /a --id 12345678",
      "trash empty -v /projects", "versions /a/b", "--json versions /a/b --restore 12345678",
      "versions /a/b --restore 12345678 --to /c --accept-readers", "forward /a/b",
      "--json forward /a/b --port 7001 --bind 0.0.0.0", "forward /a/b -- sh -c true", "watch /a",
      "--json watch /a --recursive --after 00ff", "watch -r / -- sh -c true", "watch /a --once -- true",
      "watch /a/b --once --state /a/c -- true", "watch /a --settle 0.5 -- true",
      "backup list kept", "backup list kept /a --at yesterday",
      "backup list kept /a --versions", "backup get kept /a", "backup get kept /a /b out --at 2026-12-20T14:30",
      "backup get kept / restored",
      "backup get saved /a - --root-key root-key.pem", "backup get kept /a --id b --with other --with bt:///b",
      "backup get bt:///backups /a/b=c --directory /a/b=c=1:42 --quiet",
    ]
    for example in examples {
      #expect(self.exitCode(example.split(separator: " ").map(String.init)) == 0, "\(example)")
    }
  }

  @Test("Wrong usage exits with status 64")
  func wrongUsage() {
    let wrong = [
      "nonsense", "ls relative", "ls --nonsense", "cat", "put a", "put a b", "put - a /b", "get relative", "rm /",
      "mv /a", "chmod 99 /a", "chmod u+q /a", "chmod", "chown bob /a", "ln target /link", "tree -L 0", "rpc",
      "rpc OpenSession", "rpc Stat {} -d {}",
      "rpc no.such/Call", "sector read 1:0", "sector read 1:2 --count 0", "user add /a",
      "user add /a --request r --create-profile d", "node add /a --request r", "user add /a --request r --days 0",
      "--timeout 0 ls", "--timeout -1 ls", "get -r --sealed /a", "grant /a", "grant /a /b --permission rq",
      "grant /a /b --permission -", "grant /a /b --permission rr", "grant /a /b --key --group", "grant /a /b --parent",
      "grant /a /b --key --permission w", "revoke /a", "revoke /a /b --parent", "revoke /a --parent --wait", "rekey",
      "node drain", "node add /a --services filesytem --request r", "user remove", "mount",
      "mount /a", "mount relative /mnt", "mount --list /a /mnt", "mount --status m /a", "mount --status m --list",
      "mount --foreground --log l /a /mnt", "mount --keep", "mount --keep --sealed /a m", "mount --keep-size 5 /a m",
      "mount --keep --keep-size 0 /a m", "mount --forget /a m", "umount", "umount --lazy --force /mnt",
      "web relative", "web --port 65536", "web /a /b", "forward", "forward relative", "forward /a --port 65536",
      "forward /a /b", "versions", "versions relative", "versions /a --show 1 --restore 1", "versions /a --to /b",
      "versions /a --restore 1 --accept-readers", "watch", "watch relative", "watch /a /b", "watch /a --after x",
      "watch /a --once", "watch /a --settle x -- true",
      "watch /a --state /b -- true", "watch /a --once --after 00 -- true", "watch / --once -- true",
      "watch /a --once --state /a/b -- true",
      "backup get", "backup get kept", "backup get kept /", "backup get kept relative", "backup get kept /a --at never",
      "backup get kept /a --at yesterday --id b", "backup get kept /a --directory /a", "backup list kept relative",
      "backup list kept --at yesterday", "backup list kept --versions",
    ]
    for example in wrong {
      #expect(self.exitCode(example.split(separator: " ").map(String.init)) == 64, "\(example)")
    }
  }

  @Test("The version is printed")
  func version() throws {
    let error = #expect(throws: (any Error).self) { try Btrpc.parseAsRoot(["--version"]) }
    #expect(error.map(Btrpc.message) == "btrpc \(Release.version)")
    #expect(self.exitCode(["--version"]) == 0)
  }

  @Test("Service names are accepted, and misspelt ones refused")
  func services() throws {
    #expect(
      try ServiceNames.parseCheckingSpelling("sector, filesystem,sector", takesAny: false) == ["sector", "filesystem"])
    // Services hosted by programs can have any name.
    #expect(try ServiceNames.parseCheckingSpelling("shout,fs", takesAny: false) == ["shout", "fs"])
    #expect(try ServiceNames.parseCheckingSpelling("vector", takesAny: true) == ["vector"])
    for text in [
      "filesytem", "sector,filesystm", "fielsystem", "sectors", "vector", "", "sector,", "File System", "a/b",
    ] {
      let error = #expect(throws: CommandFailure.self, "\(text)") {
        try ServiceNames.parseCheckingSpelling(text, takesAny: false)
      }
      #expect(
        error.map { ErrorText.line(for: $0) }?.contains("filesystem") ?? false || text.contains("ector"), "\(text)")
    }
  }

  @Test("Completion scripts work in the shells", arguments: [CompletionShell.bash, .zsh, .fish])
  func completions(shell: CompletionShell) {
    #expect(Btrpc.completionScript(for: shell).contains("node"))
  }
}

@Suite("Paths on the command line")
struct RemotePathTests {
  @Test(
    "A path is normalized",
    arguments: [
      ("/", "/", true), ("/a", "/a", false), ("/a/", "/a", true), ("//a///b//", "/a/b", true),
      ("/ü b/é", "/ü b/é", false), ("bt://abc/a/", "bt://abc/a", true), ("bt://abc/", "bt://abc/", true),
      ("/e\u{301}", "/e\u{301}", false),
    ])
  func normalised(argument: String, text: String, meansDirectory: Bool) throws {
    let path = try #require(RemotePath(argument: argument))
    #expect(Array(path.text.utf8) == Array(text.utf8) && path.endsWithSlash == meansDirectory)
  }

  @Test("A path must begin with a slash or name a domain")
  func refused() {
    for argument in ["", "a", "./a", "../a", "-", "bt://abc", "http://x/"] {
      #expect(RemotePath(argument: argument) == nil, "\(argument)")
    }
  }

  @Test("Every path except the root has a last component")
  func names() throws {
    #expect(RemotePath(argument: "/a/b/")?.name == "b")
    #expect(RemotePath(argument: "/")?.name == nil)
    #expect(RemotePath(argument: "bt://abc/")?.name == nil)
    #expect(RemotePath(argument: "/")?.appending("x").text == "/x")
    #expect(RemotePath(argument: "/a")?.appending("x").text == "/a/x")
    #expect(LocalPath.name(of: "a/b/") == "b" && LocalPath.name(of: "..") == nil && LocalPath.name(of: "/") == nil)
  }

  @Test("Paths are split and compared by bytes")
  func bytes() throws {
    // In a Swift string, a slash followed by a combining accent is one character other than a slash.
    let path = try #require(RemotePath(argument: "/a/\u{301}b"))
    #expect(path.name == "\u{301}b" && path.renamed("c")?.text == "/a/c")
    #expect(RemotePath(argument: "/\u{301}")?.text == "/\u{301}")
    #expect(RemotePath(argument: "/a")?.appending("\u{301}").name == "\u{301}")
    #expect(RemotePath(argument: "/\u{E9}") != RemotePath(argument: "/e\u{301}"))
    let composed = try #require(RemotePath(argument: "/\u{E9}"))
    let inside = try #require(RemotePath(argument: "/e\u{301}/a"))
    #expect(!composed.isSameOrAncestor(of: inside) && composed.isSameOrAncestor(of: composed.appending("a")))
    #expect(RemotePath(argument: "/a")?.isSameOrAncestor(of: try #require(RemotePath(argument: "/ab"))) == false)
    #expect(LocalPath.name(of: "a/\u{301}b") == "\u{301}b" && LocalPath.join("a/", "\u{301}") == "a/\u{301}")
  }

  @Test("A name with a percent sign works in a URI, too")
  func percent() throws {
    let domain = "bt://" + String(repeating: "a", count: 52)
    let path = try #require(RemotePath(argument: domain + "/d"))
    #expect(path.appending("100%").text == domain + "/d/100%25")
    #expect(path.appending("100%").name == "100%" && path.appending("100%").pathInDomain == "/d/100%")
    #expect(RemotePath(argument: "/d")?.appending("100%").text == "/d/100%")
  }

  @Test("A file name need not be valid text")
  func noText() {
    let latin = LocalNameEncoding.stored(Array("/caf".utf8) + [0xE9])
    #expect(RemotePath(argument: latin)?.text == "/caf\u{EFE9}")
    // As printed in JSON, so that scripts can pass it back.
    #expect(RemotePath(argument: LocalNameEncoding.stored("/caf\u{EFE9}".utf8))?.text == "/caf\u{EFE9}")
    #expect(Terminal.escaped("/caf\u{EFE9}") == "/caf\\xe9")
  }

  @Test("An argument can name an owner, a group or both")
  func ownership() {
    #expect(Ownership(argument: "/a")?.owner == "/a")
    #expect(Ownership(argument: ":/g")?.group == "/g")
    #expect(Ownership(argument: "/a:b:/g")?.owner == "/a:b")
    #expect(Ownership(argument: "/a:b:/g")?.group == "/g")
    #expect(Ownership(argument: "a") == nil)
  }
}

@Suite("Modes on the command line")
struct ModeExpressionTests {
  @Test(
    "Mode expressions work like those of chmod",
    arguments: [
      ("0640", 0o777, false, 0o640), ("u+x", 0o644, false, 0o744), ("go-rwx", 0o777, false, 0o700),
      ("a=r", 0o777, false, 0o444), ("+X", 0o644, false, 0o644), ("+X", 0o744, false, 0o755),
      ("+X", 0o600, true, 0o711),
      ("u=rw,g=r,o=", 0o777, false, 0o640), ("g=u", 0o740, false, 0o770), ("o+g-x", 0o750, false, 0o754),
      ("u+s", 0o755, false, 0o4755), ("g-s", 0o2755, false, 0o755), ("+t", 0o777, true, 0o1777),
      ("-w", 0o666, false, 0o444),
      ("=", 0o777, false, 0), ("u+t", 0o755, true, 0o755), ("o=", 0o1777, true, 0o770), ("g-t", 0o1777, true, 0o1777),
      ("g=rx", 0o2775, true, 0o2755), ("g=rx", 0o2775, false, 0o755), ("+110", 0o644, false, 0o754),
      ("=755", 0o2775, true, 0o755),
    ] as [(String, UInt16, Bool, UInt16)])
  func applied(expression: String, before: UInt16, isDirectory: Bool, after: UInt16) throws {
    let mode = try #require(ModeExpression(argument: expression))
    #expect(mode.applied(to: FileMode(rawValue: before), isDirectory: isDirectory) == FileMode(rawValue: after))
  }

  @Test("Invalid mode expressions are refused")
  func refused() {
    for argument in ["", "8", "77777", "u", "u+q", "x+r", "u+r,", "rw", "u~x", "u+1", "+8", "+17777"] {
      #expect(ModeExpression(argument: argument) == nil, "\(argument)")
    }
  }
}

@Suite("Printed output")
struct OutputTests {
  @Test(
    "Sizes are printed in a short form",
    arguments: [
      (0, "0"), (1023, "1023"), (1024, "1.0K"), (1025, "1.1K"), (10_188, "10K"), (10_240, "10K"), (1_047_552, "1023K"),
      (1_047_553, "1.0M"), (1_048_575, "1.0M"), (1 << 30, "1.0G"), (1_500_000_000, "1.4G"), (UInt64.max, "16E"),
    ] as [(UInt64, String)])
  func sizes(byteCount: UInt64, text: String) {
    #expect(Format.size(byteCount) == text)
  }

  @Test("The remaining time is printed if it is known, and any claimed size is accepted")
  func timeLeft() {
    #expect(Format.timeLeft(byteCount: 65_000, bytesPerSecond: 1_000) == "1m 05s")
    #expect(Format.timeLeft(byteCount: 0, bytesPerSecond: 1) == "0.0s")
    #expect(Format.timeLeft(byteCount: 350_000, bytesPerSecond: 1) == "97h 13m")
    for (byteCount, rate): (UInt64, Double) in [(.max, 1), (.max, 1e-300), (.max, 0), (0, 0), (360_000, 1), (1, .nan)] {
      #expect(Format.timeLeft(byteCount: byteCount, bytesPerSecond: rate) == nil)
    }
  }

  @Test("The longest duration that a process can report is printed")
  func longestDuration() {
    #expect(Duration.milliseconds(Int64.max).milliseconds == .max)
    #expect(Duration.microseconds(Int64.max).microseconds == .max)
    #expect(Format.duration(.milliseconds(Int64.max)) == "2562047788015h 12m")
  }

  @Test("Exact sizes are printed in both forms")
  func exactSizes() {
    #expect(Format.exactSize(1) == "1 byte")
    #expect(Format.exactSize(1_048_576) == "1.0 MiB (1,048,576 bytes)")
  }

  @Test("Modes are printed like those of ls")
  func modes() {
    #expect(Format.mode(0o755, .directory) == "drwxr-xr-x")
    #expect(Format.mode(0o4644, .file) == "-rwSr--r--")
    #expect(Format.mode(0o1777, .directory, hasAccessList: true) == "drwxrwxrwt+")
  }

  @Test("Tables are aligned")
  func tables() {
    #expect(Format.table([["a", "10", "x"], ["bbb", "5", "yy"]], right: [1]) == ["a    10  x", "bbb   5  yy"])
  }

  @Test("Names cannot move the cursor, change colours or reverse text")
  func escaping() {
    #expect(Terminal.escaped("plain ü … 日本") == "plain ü … 日本")
    #expect(Terminal.escaped("a\u{1b}[31mred\u{7}\n\u{202e}") == "a\\u{1b}[31mred\\u{7}\\n\\u{202e}")
    #expect(Terminal.escaped("\r\t\u{9b}") == "\\r\\t\\u{9b}")
  }

  @Test("An error is one line that says what to do")
  func errors() {
    let denied = BlocktreeError(code: .permissionDenied, reason: .permissionDenied, message: "You may not do this.")
    #expect(ErrorText.line(for: denied).contains("ask the owner"))
    var retried = denied
    retried.followsLostAnswer = true
    #expect(ErrorText.line(for: PathFailure(path: "/a", error: retried)).contains("may have been carried out"))
    #expect(!ErrorText.line(for: denied).contains("may have been"))
    let newlines = BlocktreeError(code: .unavailable, message: "a\nb")
    #expect(!ErrorText.line(for: newlines).contains("\n"))
    let damaged = BlocktreeError(
      code: .dataLoss, reason: .dataLoss, message: "", metadata: ["file": "1:9", "offset": "4096"])
    #expect(ErrorText.line(for: damaged).contains("file 1:9, offset 4096"))
    for cause in [
      "NOT_DELEGATED", "NESTED", "PROCESSES", "NO_KEY", "HIDDEN_FILES", "SECTOR_SIZE", "UNDER_WAY", "FINISHING",
    ] {
      let refusal = BlocktreeError(
        code: .failedPrecondition, reason: .drainRefused, message: "", metadata: ["cause": cause])
      #expect(!ErrorText.line(for: refusal).contains(cause))
    }
  }

  @Test("Files in JSON have exact values")
  func json() throws {
    let info = try FileInfo.sample()
    let text = try JSONOutput.text(FileJSON(path: "/a", info: info), pretty: false)
    let object = try #require(try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any])
    #expect(object["size"] as? UInt64 == 1 << 49)
    #expect(object["mode"] as? String == "0640")
    #expect(object["modified"] as? String == "2024-02-29T23:59:59.123456789Z")
    #expect(object["id"] as? String == "1:17")
    #expect(object["type"] as? String == "file")
    #expect(object["target"] == nil)
  }

  @Test("find explains a cached result")
  func cachedFind() {
    let step = FindStep(directory: "/home", process: nil, event: .remembered(lifetime: .seconds(18)))
    #expect(FindReport.lines([step]) == ["no node is asked: the answer, about /home, is cached for 18s"])
  }
}

@Suite("Words for shell completion")
struct CompletionQuotingTests {
  @Test(
    "A partial word is read as the shell does",
    arguments: [
      ("/a b", "/a b"), (#"/a\ b\$"#, "/a b$"), ("'/a b", "/a b"), (#""/it's"#, "/it's"), (#"'/a'\''b'"#, "/a'b"),
      (#"'a\b'"#, #"a\b"#), ("", ""), ("\\", ""),
    ])
  func meaning(typed: String, meant: String) { #expect(CompletionQuoting.unquotedText(of: typed) == meant) }

  @Test("A suggested word is quoted for the shell, and a terminal shows it unchanged")
  func offered() {
    #expect(CompletionQuoting.escapedCompletion("/$(reboot)", to: .bash) == "'/$(reboot)'")
    #expect(CompletionQuoting.escapedCompletion("/plan.txt", to: .bash) == "/plan.txt")
    #expect(CompletionQuoting.escapedCompletion(#"/a:b\c"#, to: .zsh) == #"/a\:b\\c"#)
    #expect(CompletionQuoting.escapedCompletion("/$(reboot)", to: .fish) == "/$(reboot)")
    for shell in CompletionShell.allCases {
      for name in ["/two\nlines", "/\u{1b}[31m", "/\u{202e}"] {
        #expect(CompletionQuoting.escapedCompletion(name, to: shell) == nil)
      }
    }
  }
}
