// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("The names that a watch covers")
struct WatchedNamesTests {
  private static func file(_ inode: UInt64, _ generation: Generation = .root) -> FileID {
    FileID(generation: generation, inode: InodeNumber(inode))
  }

  /// Entries with these names. A name that ends with a slash is that of a directory.
  private static func entries(_ names: [String: UInt64], _ generation: Generation = .root) throws -> [DirectoryEntry] {
    try names.map { name, inode in
      let isDirectory = name.hasSuffix("/")
      return DirectoryEntry(
        name: try PathComponent(isDirectory ? String(name.dropLast()) : name), fileID: Self.file(inode, generation),
        type: isDirectory ? .directory : .file, key: nil)
    }
  }

  private static func paths(_ changes: [WatchedNames.NameChange]) -> [String] { changes.map(\.path.description) }

  private static func location(_ directory: UInt64, _ name: String) throws -> WatchedNames.Location {
    WatchedNames.Location(directory: Self.file(directory), name: try PathComponent(name))
  }

  @Test("A directory is compared with its last known names")
  func differences() throws {
    var names = WatchedNames(root: Self.file(10), at: path("/a"), in: .root)
    #expect(names.contentVersion(of: Self.file(10)) == nil)
    var (added, removed) = names.setNames(of: Self.file(10), to: try Self.entries(["x": 11, "y": 12]), at: 1)
    #expect(Self.paths(added) == ["/a/x", "/a/y"] && removed.isEmpty && names.count == 2)
    // One name stays, one leads to another file, one is gone, and one is new.
    (added, removed) = names.setNames(
      of: Self.file(10), to: try Self.entries(["x": 13, "z": 14]), at: 2)
    #expect(Self.paths(added) == ["/a/x", "/a/z"] && Self.paths(removed) == ["/a/x", "/a/y"] && names.count == 2)
    #expect(names.contentVersion(of: Self.file(10)) == 2)
    #expect(!names.covers(Self.file(11)) && !names.covers(Self.file(12)) && names.covers(Self.file(13)))
    (added, removed) = names.setNames(of: Self.file(10), to: try Self.entries(["x": 13, "z": 14]), at: 3)
    #expect(added.isEmpty && removed.isEmpty)
  }

  @Test("Watches share one reading of each version, and none gets changes beyond the version that it asks for")
  func sharedChanges() async throws {
    let (shared, versions) = (
      SharedNameChanges(), [["x": 11], ["x": 11, "y": 12], ["y": 13, "z": 14]] as [[String: UInt64]]
    )
    var readCount = 0
    func changes(_ from: UInt64, _ to: UInt64) async throws -> [String: UInt64?]? {
      let entries = try Self.entries(versions[Int(to) - 2])
      let content = ContentPart(
        fileID: Self.file(10), version: Version(to), size: 1 << 20, sectorSize: 4_096, contentID: [], modified: 0)
      let found = try await shared.changes(in: content, since: Version(from)) {
        readCount += 1
        return entries
      }
      return found.map { Dictionary(uniqueKeysWithValues: $0.map { ("\($0.key)", $0.value?.fileID.inode.rawValue) }) }
    }
    #expect(try await changes(1, 2) == nil)
    for _ in 0..<30 { #expect(try await changes(2, 3) == ["y": 12]) }
    #expect(try await changes(2, 4) == ["x": nil, "y": 13, "z": 14])
    #expect(try await changes(2, 3) == ["y": 12])
    #expect(try await changes(1, 4) == nil)
    #expect(readCount == 3)
  }

  @Test("A file can have several names")
  func links() throws {
    var names = WatchedNames(root: Self.file(10), at: path("/"), in: .root)
    _ = names.setNames(of: Self.file(10), to: try Self.entries(["x": 11, "y": 11]), at: 1)
    #expect(names.locations(of: Self.file(11)).compactMap { names.path(of: $0)?.description }.sorted() == ["/x", "/y"])
    _ = names.setNames(of: Self.file(10), to: try Self.entries(["y": 11]), at: 2)
    #expect(names.locations(of: Self.file(11)) == [try Self.location(10, "y")])
  }

  @Test("A directory keeps its names when it moves, and loses them when it is removed")
  func directories() throws {
    var names = WatchedNames(root: Self.file(10), at: path("/a"), in: .root)
    _ = names.setNames(of: Self.file(10), to: try Self.entries(["d/": 20]), at: 1)
    names.setLocation(of: Self.file(20), to: try Self.location(10, "d"))
    _ = names.setNames(of: Self.file(20), to: try Self.entries(["e/": 30]), at: 1)
    names.setLocation(of: Self.file(30), to: try Self.location(20, "e"))
    _ = names.setNames(of: Self.file(30), to: try Self.entries(["file": 31]), at: 1)
    #expect(names.path(of: try Self.location(30, "file"))?.description == "/a/d/e/file" && names.count == 3)

    _ = names.setNames(of: Self.file(10), to: try Self.entries(["f/": 20]), at: 2)
    names.setLocation(of: Self.file(20), to: try Self.location(10, "f"))
    // The directory has lost this name, but has another one now.
    names.removeDirectory(Self.file(20), namedIn: try Self.location(10, "d"))
    #expect(names.path(of: try Self.location(30, "file"))?.description == "/a/f/e/file" && names.count == 3)

    _ = names.setNames(of: Self.file(10), to: try Self.entries([:]), at: 3)
    names.removeDirectory(Self.file(20), namedIn: try Self.location(10, "f"))
    #expect(names.count == 0)
    for inode in [20, 30, 31] as [UInt64] { #expect(!names.covers(Self.file(inode))) }
  }

  @Test("A closed directory has no names, nor has anything below it")
  func closed() throws {
    var names = WatchedNames(root: Self.file(10), at: path("/a"), in: .root)
    _ = names.setNames(of: Self.file(10), to: try Self.entries(["d/": 20]), at: 1)
    names.setLocation(of: Self.file(20), to: try Self.location(10, "d"))
    #expect(names.unlistableDirectories == [Self.file(20)])
    _ = names.setNames(of: Self.file(20), to: try Self.entries(["e/": 30, "file": 21]), at: 1)
    names.setLocation(of: Self.file(30), to: try Self.location(20, "e"))
    names.close(Self.file(20))
    #expect(names.unlistableDirectories == [Self.file(20)] && names.count == 1)
    #expect(names.covers(Self.file(20)) && !names.covers(Self.file(21)) && !names.covers(Self.file(30)))
  }

  @Test("Inodes of other clusters are known, because the process's own log does not show their changes")
  func otherClusters() throws {
    var names = WatchedNames(root: Self.file(10), at: path("/a"), in: 2)
    #expect(names.otherClusterDirectories == [Self.file(10)])
    var entries = try Self.entries(["old": 11, "d/": 12])
    entries.append(DirectoryEntry(name: try PathComponent("new"), fileID: Self.file(1, 2), type: .file, key: nil))
    _ = names.setNames(of: Self.file(10), to: entries, at: 1)
    #expect(
      names.otherClusterDirectories == [Self.file(10), Self.file(12)] && names.otherClusterFiles == [Self.file(11)])
    _ = names.setNames(of: Self.file(10), to: try Self.entries([:]), at: 2)
    #expect(names.otherClusterDirectories == [Self.file(10)] && names.otherClusterFiles.isEmpty)
  }

  @Test("Random changes give the same names and differences as a comparison of all names", arguments: Seeds.first(4))
  func random(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    var names = WatchedNames(root: Self.file(1), at: path("/"), in: .root)
    var known: [String: UInt64] = [:]
    for version in UInt64(1)...200 {
      var next = known
      for _ in 0..<Int.random(in: 0...4, using: &random) {
        let name = "n\(Int.random(in: 0..<20, using: &random))"
        next[name] = Bool.random(using: &random) ? UInt64.random(in: 10..<20, using: &random) : nil
      }
      let (added, removed) = names.setNames(
        of: Self.file(1), to: try Self.entries(next), at: Version(version))
      let changed = Set(known.keys).union(next.keys).filter { known[$0] != next[$0] }
      #expect(Set(Self.paths(added)) == Set(changed.filter { next[$0] != nil }.map { "/\($0)" }))
      #expect(Set(Self.paths(removed)) == Set(changed.filter { known[$0] != nil }.map { "/\($0)" }))
      #expect(names.count == next.count)
      for inode in UInt64(10)..<20 {
        let expected = next.filter { $0.value == inode }.map { "/\($0.key)" }.sorted()
        #expect(
          names.locations(of: Self.file(inode)).compactMap { names.path(of: $0)?.description }.sorted() == expected)
      }
      known = next
    }
  }
}
