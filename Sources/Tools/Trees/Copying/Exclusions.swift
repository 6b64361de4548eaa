// SPDX-License-Identifier: Apache-2.0

private import BlocktreeClient
private import Glibc
private import Synchronization

/// The patterns of `--exclude`. Each has shell wildcards, and is compared with the last names of a source's path.
package struct Exclusions: Sendable {
  /// The part of a path that a pattern has matched.
  package enum Match: Sendable {
    case belowSource
    case withSourceName
  }

  private struct Pattern: Sendable {
    let text: String
    let names: [String]
    /// Whether the pattern must match the whole path, or all of it below the named source.
    let isAnchored: Bool
    let needsDirectory: Bool
  }

  private final class Matches: Sendable {
    let texts: Mutex<Set<String>> = Mutex([])
    let hasIncludedFile: LatchingFlag = LatchingFlag()
  }

  private var patterns: [Pattern] = []
  private let matches: Matches = Matches()
  /// The sources in the domain that the user has typed as `DIR/.`. Unlike local paths, their paths have no dot.
  package var contentSources: [RemotePath] = []
  /// Whether a wildcard can match the source's own name. Otherwise a pattern must spell that name.
  package var wildcardsMatchSourceName: Bool = true
  /// The names in the path at which relative paths begin.
  private var base: [String] = []

  package init() {}

  /// - Parameter directory: the absolute path at which relative source paths begin.
  package init(_ texts: [String], from directory: String = "/") throws(CommandFailure) {
    self.base = RemotePath.names(in: directory)
    for text in texts {
      let parts: [String] = RemotePath.names(in: LocalNameEncoding.decodeArgument(text))
      let names: [String] = parts.filter { $0 != "." }
      guard !names.isEmpty, !names.contains("..") else {
        throw CommandFailure("the pattern '\(text)' can match no file; use a name or a path without ..")
      }
      guard !names.contains(where: { $0.contains("**") }) else {
        throw CommandFailure("the pattern '\(text)' has **, which is not supported; a name alone matches at any depth")
      }
      let slash: UInt8 = UInt8(ascii: "/")
      // `./a` can be a path below the source, or below the current directory.
      let isRelative: Bool = parts.first == "."
      for form in isRelative ? [names, self.base + names] : [names] {
        self.patterns.append(
          Pattern(
            text: text, names: form, isAnchored: text.utf8.first == slash || isRelative,
            needsDirectory: text.utf8.last == slash))
      }
    }
  }

  package var isEmpty: Bool { self.patterns.isEmpty }

  /// The patterns that have matched no path so far.
  package var unusedPatterns: [String] {
    var seen: Set<String> = self.matches.texts.withLock { $0 }
    return self.patterns.map(\.text).filter { seen.insert($0).inserted }
  }

  /// Whether the patterns have matched, and a copy has included only directories.
  package var leavesNoFile: Bool { !self.matches.hasIncludedFile.isSet && self.matches.texts.withLock { !$0.isEmpty } }

  /// - Parameter depth: the number of names in the path below the source that the user named.
  package func contains(_ path: String, depth: Int, isDirectory: Bool) -> Bool {
    self.match(path, depth: depth, isDirectory: isDirectory) != nil
  }

  /// Nil if the path is not excluded.
  package func match(_ path: String, depth: Int, isDirectory: Bool) -> Match? {
    let matching: [Pattern] = self.matchingPatterns(path, depth: depth, isDirectory: isDirectory)
    if matching.isEmpty { return nil }
    self.matches.texts.withLock { $0.formUnion(matching.map(\.text)) }
    return matching.contains { $0.names.count <= depth } ? .belowSource : .withSourceName
  }

  /// Records that a copy includes something other than a directory.
  package func noteIncludedFile() { self.matches.hasIncludedFile.set() }

  private func matchingPatterns(_ path: String, depth: Int, isDirectory: Bool) -> [Pattern] {
    if self.isEmpty { return [] }
    var names: [String] = path.utf8.first == UInt8(ascii: "/") ? [] : self.base
    let typed: [String] = RemotePath.names(in: path)
    for name in typed where name != "." {
      if name == ".." { _ = names.popLast() } else { names.append(name) }
    }
    let source: ArraySlice<String> = typed.dropLast(depth)
    let isContents: Bool = source.last == "." || self.contentSources.contains { $0.names[...] == source }
    let typedCount: Int = isContents ? depth : typed.reversed().prefix { $0 != ".." }.count { $0 != "." }
    // In the C locale, `?` and `[é]` would match bytes instead of characters.
    let locale: locale_t? = newlocale(1 << LC_CTYPE, "C.UTF-8", nil)
    let previous: locale_t? = uselocale(locale)
    defer {
      uselocale(previous)
      if let locale { freelocale(locale) }
    }
    return self.patterns.filter { pattern in
      let count: Int = pattern.names.count
      guard isDirectory || !pattern.needsDirectory, count <= names.count,
        pattern.isAnchored ? count == depth || count == names.count : count <= typedCount
      else { return false }
      if !self.wildcardsMatchSourceName, count > depth {
        let own: String = pattern.names[count - depth - 1]
        guard own == names[names.count - depth - 1] || !Self.hasWildcard(own) else { return false }
      }
      // A name such as `photos [2026]` also matches itself.
      return zip(pattern.names, names.suffix(count)).allSatisfy { $0 == $1 || fnmatch($0, $1, 0) == 0 }
    }
  }

  private static func hasWildcard(_ name: String) -> Bool {
    var bytes: String.UTF8View.Iterator = name.utf8.makeIterator()
    while let byte = bytes.next() {
      if byte == UInt8(ascii: "\\") { _ = bytes.next() } else if "*?[".utf8.contains(byte) { return true }
    }
    return false
  }
}
