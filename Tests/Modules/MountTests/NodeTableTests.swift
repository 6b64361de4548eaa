// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Mount
import TestSupport
import Testing
import Trust

@Suite("The table of nodes")
struct NodeTableTests {
  private typealias EntryName = NodeTable.EntryName

  private func file(_ number: UInt64) -> FileID { FileID(generation: 1, inode: number) }
  private func name(_ name: String) throws -> PathComponent { try PathComponent(name) }

  @Test("A file is known by its path below the mounted directory")
  func paths() throws {
    var table = NodeTable(root: try TreePath(parsing: "/projects/x"))
    #expect(try table.path(of: .root).description == "/projects/x")
    let directory = table.registerLookup(self.file(2), isDirectory: true, at: EntryName(.root, try self.name("a")))
    let node = table.registerLookup(self.file(3), isDirectory: false, at: EntryName(directory, try self.name("b")))
    #expect(try table.path(of: node).description == "/projects/x/a/b")
    #expect(
      table.registerLookup(self.file(3), isDirectory: false, at: EntryName(directory, try self.name("b"))) == node)
    #expect(try NodeTable(root: .root).path(of: EntryName(.root, self.name("a"))).description == "/a")
  }

  @Test("Renaming a directory also changes the paths below it")
  func renaming() throws {
    var table = NodeTable(root: .root)
    let (a, b) = (EntryName(.root, try self.name("a")), EntryName(.root, try self.name("b")))
    let directory = table.registerLookup(self.file(2), isDirectory: true, at: a)
    let node = table.registerLookup(self.file(3), isDirectory: false, at: EntryName(directory, try self.name("c")))
    let replaced = table.registerLookup(self.file(4), isDirectory: true, at: b)
    table.recordRename(a, to: b)
    #expect(try table.path(of: node).description == "/b/c")
    #expect(throws: MountErrno.self) { try table.path(of: replaced) }
    #expect(table.node(at: a) == nil && table.node(at: b) == directory)
  }

  @Test("A name that now leads to another file is dropped")
  func replacedElsewhere() throws {
    var table = NodeTable(root: .root)
    let place = EntryName(.root, try self.name("a"))
    let former = table.registerLookup(self.file(2), isDirectory: false, at: place)
    let present = table.registerLookup(self.file(3), isDirectory: false, at: place)
    #expect(former != present)
    #expect(table.entryName(of: former) == nil && table.file(former) == self.file(2))
    #expect(try table.path(of: present).description == "/a")
  }

  @Test("A file can have several names, the latest first, and a directory has one")
  func links() throws {
    var table = NodeTable(root: .root)
    let places = try (0..<12).map { EntryName(.root, try self.name("\($0)")) }
    let node = table.registerLookup(self.file(2), isDirectory: false, at: places[0])
    for place in places { #expect(table.registerLookup(self.file(2), isDirectory: false, at: place) == node) }
    #expect(try table.path(of: node).description == "/11")
    for place in places.reversed().prefix(8) { table.removeName(place) }
    #expect(table.entryName(of: node) == nil, "more names are remembered than may be")

    let directory = table.registerLookup(self.file(3), isDirectory: true, at: places[0])
    _ = table.registerLookup(self.file(3), isDirectory: true, at: places[1])
    #expect(table.node(at: places[0]) == nil && table.entryName(of: directory) == places[1])
  }

  @Test("Requests contain the file's id and its latest known path")
  func domainPlaces() throws {
    var table = NodeTable(root: try TreePath(parsing: "/p"))
    let (a, b) = (EntryName(.root, try self.name("a")), try self.name("b"))
    #expect(try table.fileReference(of: .root) == PathAndFileID(TreePath(parsing: "/p")))
    #expect(try table.fileReference(of: a) == PathAndFileID(TreePath(parsing: "/p/a")))
    let directory = table.registerLookup(self.file(2), isDirectory: true, at: a)
    let node = table.registerLookup(self.file(3), isDirectory: false, at: EntryName(directory, b))
    let path = try TreePath(parsing: "/p/a/b")
    #expect(try table.fileReference(of: node) == PathAndFileID(path, .init(self.file(3))))
    #expect(try table.fileReference(of: EntryName(directory, b)) == PathAndFileID(path, .init(self.file(2), name: b)))
    // Another machine has given the name to another directory.
    _ = table.registerLookup(self.file(4), isDirectory: true, at: a)
    #expect(try table.fileReference(of: node) == PathAndFileID(path, .init(self.file(3)), isLost: true))
    let former = try TreePath(parsing: "/p/a")
    #expect(
      try table.fileReference(of: EntryName(directory, b))
        == PathAndFileID(former, .init(self.file(2), name: b), isLost: true))
  }

  @Test("A file too deep for a path is named relative to a directory above it")
  func deep() throws {
    var table = NodeTable(root: .root)
    var directory = FUSENode.root
    let name = try self.name(String(repeating: "d", count: 250))
    for number: UInt64 in 2..<22 {
      directory = table.registerLookup(self.file(number), isDirectory: true, at: EntryName(directory, name))
    }
    let place = try table.fileReference(of: EntryName(directory, name))
    #expect(place.hasStalePath && place.knownFile == .init(self.file(21), name: name) && place.path.depth == 16)
    #expect(throws: MountErrno.self) { try table.path(of: directory) }
  }

  @Test("A file is dropped when the kernel forgets it, and a directory after its contents")
  func forgetting() throws {
    var table = NodeTable(root: .root)
    let directory = table.registerLookup(self.file(2), isDirectory: true, at: EntryName(.root, try self.name("a")))
    let node = table.registerLookup(self.file(3), isDirectory: false, at: EntryName(directory, try self.name("b")))
    _ = table.registerLookup(self.file(3), isDirectory: false, at: EntryName(directory, try self.name("b")))
    table.forget(FUSEForgottenNode(node: directory, lookupCount: 1))
    #expect(try table.path(of: node).description == "/a/b")
    table.forget(FUSEForgottenNode(node: node, lookupCount: 1))
    #expect(table.count == 2)
    table.forget(FUSEForgottenNode(node: node, lookupCount: 1))
    #expect(table.count == 0)
    // The file gets a new number, so that the kernel does not take it for the former one.
    #expect(table.registerLookup(self.file(3), isDirectory: false, at: EntryName(.root, try self.name("b"))) != node)
  }

  @Test("A loop caused by other machines' moves gives an error")
  func circle() throws {
    var table = NodeTable(root: .root)
    let a = table.registerLookup(self.file(2), isDirectory: true, at: EntryName(.root, try self.name("a")))
    let b = table.registerLookup(self.file(3), isDirectory: true, at: EntryName(a, try self.name("b")))
    _ = table.registerLookup(self.file(2), isDirectory: true, at: EntryName(b, try self.name("a")))
    #expect(throws: MountErrno.self) { try table.path(of: a) }
  }

  @Test("Random operations give the same names as a plain list", arguments: Seeds.first(4))
  func random(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    var table = NodeTable(root: .root)
    var names: [String: UInt64] = [:]
    for _ in 0..<5_000 {
      let (one, other) = ("\(random.number(0...7))", "\(random.number(0...7))")
      let (place, newPlace) = (EntryName(.root, try self.name(one)), EntryName(.root, try self.name(other)))
      switch random.number(0...3) {
      case 0:
        let file = UInt64(random.number(10...12))
        _ = table.registerLookup(self.file(file), isDirectory: false, at: place)
        names[one] = file
      case 1:
        table.removeName(place)
        names[one] = nil
      case 2:
        table.recordExchange(place, newPlace)
        (names[one], names[other]) = (names[other], names[one])
      default:
        table.recordRename(place, to: newPlace)
        if one != other, names[one] == nil || names[one] != names[other] {
          names[other] = names[one]
          names[one] = nil
        }
      }
      for name in 0..<8 {
        let node = table.node(at: EntryName(.root, try self.name("\(name)")))
        #expect(node.flatMap { table.file($0)?.inode } == names["\(name)"])
      }
    }
  }
}
