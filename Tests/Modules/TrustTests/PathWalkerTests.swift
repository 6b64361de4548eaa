// SPDX-License-Identifier: Apache-2.0

internal import TestSupport
internal import Testing
internal import Trust

@Suite("Following symbolic links")
struct PathWalkerTests {
  private struct NotFound: Error {}

  /// A random tree, and the recursive definition of path resolution in POSIX.
  private struct Model {
    var directories: Set<[String]> = [[]]
    var files: Set<[String]> = []
    var links: [[String]: String] = [:]

    mutating func fill(_ directory: [String], _ random: inout SeededRandom) {
      for path in ["a", "b", "c"].map({ directory + [$0] }) {
        switch Int.random(in: 0..<8, using: &random) {
        case 0..<4 where path.count < 4:
          self.directories.insert(path)
          self.fill(path, &random)
        case 0..<5: self.files.insert(path)
        default:
          let names = PathWalkerTests.names(["a", "b", "c", "..", "..", "./a", "b/", "c/.", "missing"], &random)
          self.links[path] = (Bool.random(using: &random) ? "/" : "") + names
        }
      }
    }

    func resolve(_ text: String, in directory: [String], _ linkCount: inout Int) throws -> [String] {
      var path: [String] = text.hasPrefix("/") ? [] : directory
      for name in (text.hasSuffix("/") ? text + "." : text).split(separator: "/").map(String.init) {
        guard self.directories.contains(path) else { throw PathWalker.Failure.notDirectory }
        if name != "." { path = name == ".." ? path.dropLast() : path + [name] }
        if let target = self.links[path] {
          linkCount += 1
          guard linkCount <= 40 else { throw PathWalker.Failure.loop }
          path = try self.resolve(target, in: path.dropLast(), &linkCount)
        }
        guard self.directories.contains(path) || self.files.contains(path) else { throw NotFound() }
      }
      return path
    }

    func walk(_ text: String) async throws -> [String] {
      var walker = PathWalker(try TreePath(parsing: text), from: .root)
      let way = try await walker.run(from: [String](), isDirectory: self.directories.contains) { name, parent, _ in
        let path: [String] = parent + ["\(name)"]
        if let target = self.links[path] { return .link(target: Array(target.utf8)) }
        guard self.directories.contains(path) || self.files.contains(path) else { throw NotFound() }
        return .file(path)
      }
      #expect(way.last == walker.directory.map(\.description))
      return way.last ?? []
    }
  }

  private static func names(_ choices: [String], _ random: inout SeededRandom) -> String {
    (0..<Int.random(in: 1...4, using: &random)).compactMap { _ in choices.randomElement(using: &random) }
      .joined(separator: "/")
  }

  @Test("Paths in random trees lead to the same file or error as in POSIX", arguments: Seeds.first(3))
  func randomTrees(seed: UInt64) async {
    var random = SeededRandom(seed: seed)
    for _ in 0..<40 {
      var model = Model()
      model.fill([], &random)
      for _ in 0..<30 {
        let path: String = "/" + Self.names(["a", "b", "c"], &random)
        var (linkCount, expected, found) = (0, "", "")
        do { expected = "\(try model.resolve(path, in: [], &linkCount))" } catch { expected = "\(error)" }
        do { found = "\(try await model.walk(path))" } catch { found = "\(error)" }
        #expect(found == expected, Seeds.again(seed))
      }
    }
  }

  @Test("Names outside the top count as directories")
  func outside() throws {
    var walker = try PathWalker(TreePath(parsing: "/top/link/f"), from: TreePath(parsing: "/top"))
    try walker.follow(Array("../other/../top/next".utf8))
    #expect(walker.depth == 0 && walker.names.map(\.description) == ["next", "f"])
    let outside: [PathComponent] = try TreePath(parsing: "/b/f").components
    #expect(throws: PathWalker.Failure.outside(outside)) { try walker.follow(Array("/a/../b".utf8)) }
  }
}
