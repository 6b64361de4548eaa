// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Testing

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("Writing to a local file")
struct ArrivingFileTests {
  private let time = Timestamp(nanoseconds: 5)

  private func write(_ text: String, to path: String, _ arrival: LocalWriteOptions = LocalWriteOptions()) throws {
    try LocalFile.writeWhole(
      Array(text.utf8), to: path, CopiedAttributes(mode: 0o600, modified: self.time), arrival)
  }

  private func text(_ path: String) throws -> String { try String(contentsOfFile: path, encoding: .utf8) }

  private func status(_ path: String) throws -> stat {
    var status = stat()
    try #require(lstat(path, &status) == 0)
    return status
  }

  @Test("An overwritten file keeps its mode, owner and other names")
  func replaced() async throws {
    try await withDirectory { directory in
      let (file, other) = ("\(directory)/file", "\(directory)/other")
      try self.write("old, and longer", to: file)
      chmod(file, 0o640)
      // Only the superuser can change a file's owner.
      let owner: uid_t = geteuid() == 0 ? 1234 : geteuid()
      chown(file, owner, gid_t.max)
      try self.write("new", to: file)
      #expect(try self.text(file) == "new")
      #expect(try self.status(file).st_mode & 0o7777 == 0o640 && self.status(file).st_uid == owner)

      link(file, other)
      try self.write("newest", to: file)
      #expect(try self.text(other) == "newest")
      #expect(try self.status(file).st_ino == self.status(other).st_ino)
      #expect(try self.status(file).st_mode & 0o7777 == 0o640 && self.status(file).st_uid == owner)
      try self.write("", to: file)
      #expect(try self.text(other) == "")

      // Within a copied tree, the original's mode applies, and only this name is replaced.
      try self.write("tree", to: file, LocalWriteOptions(isNamed: false, keepsAttributes: true))
      #expect(try self.text(other) == "" && self.text(file) == "tree")
      #expect(try self.status(file).st_mode & 0o7777 == 0o600 && self.status(file).st_uid == owner)
      #expect(try FileManager.default.contentsOfDirectory(atPath: directory).count == 2)
    }
  }

  @Test("A named file is found through links, and within a copied tree links are replaced")
  func links() async throws {
    try await withDirectory { directory in
      let (file, link) = ("\(directory)/file", "\(directory)/link")
      try self.write("old", to: file)
      symlink("file", link)
      try self.write("new", to: link)
      #expect(try self.text(file) == "new" && self.status(link).st_mode & S_IFMT == S_IFLNK)

      try self.write("tree", to: link, LocalWriteOptions(isNamed: false))
      #expect(try self.text(file) == "new" && self.text(link) == "tree")
      #expect(try self.status(link).st_mode & S_IFMT == S_IFREG)

      symlink("nowhere", "\(directory)/dangling")
      let error = #expect(throws: BlocktreeError.self) { try self.write("x", to: "\(directory)/dangling") }
      #expect(error?.message.hasPrefix("\(directory)/dangling: ") == true)
      #expect(!FileManager.default.fileExists(atPath: "\(directory)/nowhere"))
    }
  }

  @Test("A pipe stays a pipe")
  func pipe() async throws {
    try await withDirectory { directory in
      let pipe = "\(directory)/pipe"
      mkfifo(pipe, 0o600)
      let reader = open(pipe, O_RDONLY | O_NONBLOCK)
      defer { close(reader) }
      try self.write("text", to: pipe)
      var bytes = [UInt8](repeating: 0, count: 10)
      #expect(read(reader, &bytes, 10) == 4 && bytes.prefix(4) == Array("text".utf8)[...])
      for arrival in [
        LocalWriteOptions(isNamed: false), LocalWriteOptions(isNamed: false, written: OverwriteProtectedFiles()),
      ] {
        #expect(throws: BlocktreeError.self) { try self.write("x", to: pipe, arrival) }
        #expect(throws: BlocktreeError.self) { try LocalFile.makeSymbolicLink(pipe, to: "x", written: arrival.written) }
      }
      #expect(try self.status(pipe).st_mode & S_IFMT == S_IFIFO)
    }
  }

  @Test("An open descriptor is written to at its current position")
  func descriptor() async throws {
    try await withDirectory { directory in
      let file = open("\(directory)/file", O_RDWR | O_CREAT, 0o600)
      defer { close(file) }
      #expect(Glibc.write(file, "one ", 4) == 4)
      try self.write("two", to: "/dev/fd/\(file)")
      #expect(try self.text("\(directory)/file") == "one two")
    }
  }

  @Test(
    "Two spellings are one file unless the directory lists both",
    arguments: [("Notes", "notes"), ("\u{E9}", "e\u{301}"), ("σ", "ς"), ("end", "end.")])
  func spellings(first: String, second: String) {
    var written = WrittenSpellings()
    written.insert("d/\(first)")
    for names in [[first], [second], [first.uppercased()]] {
      #expect(written.twin(of: "d/\(second)") { _ in names } == "d/\(first)")
    }
    #expect(written.twin(of: "d/\(second)") { _ in [first, second] } == nil)
    #expect(written.twin(of: "D/\(second)") { _ in [second] } == nil)
  }

  @Test("A command does not overwrite its own files, even if the disk treats two names as one")
  func justWritten() async throws {
    try await withDirectory { directory in
      let written = OverwriteProtectedFiles()
      let (file, other) = ("\(directory)/Name", "\(directory)/name")
      for isNamed in [true, false] {
        try? FileManager.default.removeItem(atPath: file)
        try? FileManager.default.removeItem(atPath: other)
        let arrival = LocalWriteOptions(isNamed: isNamed, written: written)
        try self.write("first", to: file, arrival)
        // Like a disk that treats the two names as one.
        link(file, other)
        for place in [file, other] {
          let error = #expect(throws: BlocktreeError.self) { try self.write("second", to: place, arrival) }
          #expect(error?.message.hasPrefix("\(place): ") == true)
          #expect(throws: BlocktreeError.self) { try LocalFile.makeSymbolicLink(place, to: "x", written: written) }
        }
        #expect(try self.text(file) == "first")
      }
      // Files of an earlier command are overwritten.
      try self.write("second", to: file, LocalWriteOptions(written: OverwriteProtectedFiles()))
      #expect(try self.text(file) == "second")

      // A copied link does not lead out of its tree.
      try LocalFile.makeSymbolicLink("\(directory)/out", to: "Name", written: written)
      #expect(throws: BlocktreeError.self) {
        try self.write("x", to: "\(directory)/out", LocalWriteOptions(written: written))
      }
      #expect(throws: BlocktreeError.self) { try written.makeDirectory("\(directory)/out") }
      #expect(try self.text(file) == "second")
      #expect(try written.makeDirectory("\(directory)/d"))
      #expect(try !written.makeDirectory("\(directory)/d"))
    }
  }

  @Test("A written file can be opened, although a starting child process still has its descriptor")
  func leaseEnds() async throws {
    try await withDirectory { directory in
      let file = try LocalFile.open("\(directory)/file", O_WRONLY | O_CREAT, mode: 0o600)
      defer { close(file) }
      OpenBlockingLease.holding(file) {}
      close(try LocalFile.open("\(directory)/file", O_RDONLY | O_NONBLOCK))
    }
  }

  @Test("Blocks of zeros become holes")
  func holes() async throws {
    try await withDirectory { directory in
      var bytes = [UInt8](repeating: 0, count: (4 << 20) + 5)
      bytes[1 << 20] = 1
      let file = "\(directory)/file"
      try LocalFile.writeWhole(bytes, to: file, CopiedAttributes(mode: 0o600, modified: self.time), LocalWriteOptions())
      #expect(try [UInt8](Data(contentsOf: URL(filePath: file))) == bytes)
      #expect(try self.status(file).st_blocks * 512 < 1 << 20)
    }
  }

  @Test("A copy gets the original's time, links do as well, and hard links lead to the same file")
  func times() async throws {
    try await withDirectory { directory in
      let (file, link, other) = ("\(directory)/file", "\(directory)/link", "\(directory)/other")
      try self.write("x", to: file, LocalWriteOptions(keepsAttributes: true))
      try LocalFile.makeSymbolicLink(link, to: "file", CopiedAttributes(mode: 0o777, modified: self.time))
      for path in [file, link] { #expect(try LocalFile.describe(path).modified == self.time) }
      for _ in 0..<2 {
        #expect(try LocalFile.makeLinkIfSupported(other, to: file))
        #expect(try self.status(file).st_ino == self.status(other).st_ino)
      }
      #expect(try LocalFile.makeLinkIfSupported(link, to: file))
      #expect(try self.status(file).st_nlink == 3)
    }
  }
}

@Suite("Commands shown to the user")
struct ShellWordTests {
  @Test(
    "Every name is quoted as one word",
    arguments: [
      ("/a/b-1.c", "/a/b-1.c"), ("/a b", "'/a b'"), ("$(x)", "'$(x)'"), ("it's", #"'it'\''s'"#),
      ("'\u{301}", #"''\''"# + "\u{301}'"), ("", "''"),
    ])
  func quoted(text: String, word: String) { #expect(ShellWord.quoted(text).utf8.elementsEqual(word.utf8)) }

  @Test("Only the error about a real profile suggests a chmod command")
  func closed() async throws {
    try await withDirectory { directory in
      chmod(directory, 0o755)
      let error = #expect(throws: ProfileError.self) { try Profile(contentsOf: directory) }
      #expect(error?.description.contains("chmod") == false)
      try Data().write(to: URL(filePath: "\(directory)/profile.json"))
      let open = #expect(throws: ProfileError.self) { try Profile(contentsOf: directory) }
      #expect(open?.description.contains("'chmod go= \(directory)'") == true)
    }
  }
}
