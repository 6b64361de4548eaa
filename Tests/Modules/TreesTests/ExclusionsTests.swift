// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Trees

@Suite("Patterns of --exclude")
struct ExclusionsTests {
  @Test(
    "A pattern matches the end of a path, or all of it if it is anchored",
    arguments: [
      ("*.tmp", "src/a/.x.tmp", true), ("*.tmp", "src/a.tmp/x", false), ("a/b", "src/x/a/b", true),
      ("a/b", "src/xa/b", false), ("s*b", "src/a/b", false), ("/build", "src/build", true),
      ("/build", "src/a/build", false), ("./build", "src/a/build", false), ("/people/ann/src/a", "./src/a", true),
      ("/people/bob/a", "../bob/a", true), ("cache/", "src/cache", false), ("caf?", "src/café", true),
      ("x [1]", "src/x [1]", true), ("[", "src/a", false), ("./src/a", "./src/a", true),
    ])
  func files(pattern: String, path: String, matches: Bool) throws {
    let depth = path.split(separator: "/").count { $0 != "." && $0 != ".." } - 1
    #expect(try Exclusions([pattern], from: "/people/ann").contains(path, depth: depth, isDirectory: false) == matches)
  }

  @Test(
    "An unanchored pattern sees only the names that the user has typed",
    arguments: [
      ("ann/*", "./a", 1, false), ("ann/*/a", "src/a", 1, false), ("*/a", "src/./a", 1, false),
      ("src/a", "src/a", 1, true), ("*/a", "src/./b/a", 2, true), ("people/*", "../a", 1, false),
      ("ann/*", "/people/ann/a", 1, true), ("/people/ann/a", "./a", 1, true), ("./src/a", "src/./a", 1, true),
    ])
  func typedPath(pattern: String, path: String, depth: Int, matches: Bool) throws {
    let exclusions = try Exclusions([pattern, "other"], from: "/people/ann")
    #expect(exclusions.contains(path, depth: depth, isDirectory: false) == matches)
    #expect(exclusions.unusedPatterns == (matches ? ["other"] : [pattern, "other"]))
  }

  @Test(
    "In a comparison, only a pattern that spells the source's name matches it",
    arguments: [
      ("*/*.pdf", "src/a.pdf", 1, false), ("*/*.pdf", "src/b/a.pdf", 2, true), ("src/*.pdf", "src/a.pdf", 1, true),
      ("s?c/a", "src/a", 1, false), ("/people/ann/*/a", "src/a", 1, false), ("/people/*/src/a", "src/a", 1, true),
      ("./*/a", "src/a", 1, false), ("x [1]/a", "x [1]/a", 1, true), ("x \\[1]/a", "x [1]/a", 1, true),
      ("other/a", "src/a", 1, false), ("/*", "src/a", 1, true),
    ])
  func sourceName(pattern: String, path: String, depth: Int, matches: Bool) throws {
    var exclusions = try Exclusions([pattern], from: "/people/ann")
    exclusions.wildcardsMatchSourceName = false
    #expect(exclusions.contains(path, depth: depth, isDirectory: false) == matches)
  }

  @Test("A pattern that would not do what it seems to is refused", arguments: ["", "/", ".", "../a", "**/secret"])
  func refused(pattern: String) {
    #expect(throws: CommandFailure.self) { try Exclusions([pattern]) }
  }

  @Test("Any path matches itself, and nothing that is shorter", arguments: Seeds.first(3))
  func random(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    let parts = ["a", "é", "\u{301}", "[", "]", "?", "*a", "\\", "!", "-", " ", "/a", "\u{EFE9}"]
    for _ in 0..<300 {
      let path = "/a" + (0..<8).map { _ in parts[random.number(0...parts.count - 1)] }.joined()
      let exclusions = try Exclusions([path + "/x"])
      #expect(exclusions.contains(path + "/x", depth: 1, isDirectory: false), "\(path)")
      #expect(!exclusions.contains(path, depth: 0, isDirectory: true), "\(path)")
    }
  }
}
