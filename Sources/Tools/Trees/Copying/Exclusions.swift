// SPDX-License-Identifier: Apache-2.0

private import BlocktreeClient
private import Glibc

/// The patterns of `--exclude`. Each has shell wildcards, and is compared with the last names of a source's path.
package struct Exclusions: Sendable {
  private struct Pattern: Sendable {
    let names: [String]
    /// Whether the pattern must match the whole path, or all of it below the named source.
    let isAnchored: Bool
    let needsDirectory: Bool
  }

  private var patterns: [Pattern] = []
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
            names: form, isAnchored: text.utf8.first == slash || isRelative, needsDirectory: text.utf8.last == slash))
      }
    }
  }

  package var isEmpty: Bool { self.patterns.isEmpty }

  /// - Parameter depth: the number of names in the path below the source that the user named.
  package func contains(_ path: String, depth: Int, isDirectory: Bool) -> Bool {
    if self.isEmpty { return false }
    var names: [String] = path.utf8.first == UInt8(ascii: "/") ? [] : self.base
    for name in RemotePath.names(in: path) where name != "." {
      if name == ".." { _ = names.popLast() } else { names.append(name) }
    }
    // In the C locale, `?` and `[é]` would match bytes instead of characters.
    let locale: locale_t? = newlocale(1 << LC_CTYPE, "C.UTF-8", nil)
    let previous: locale_t? = uselocale(locale)
    defer {
      uselocale(previous)
      if let locale { freelocale(locale) }
    }
    return self.patterns.contains { pattern in
      let count: Int = pattern.names.count
      guard isDirectory || !pattern.needsDirectory, count <= names.count,
        !pattern.isAnchored || count == depth || count == names.count
      else { return false }
      // A name such as `photos [2026]` also matches itself.
      return zip(pattern.names, names.suffix(count)).allSatisfy { $0 == $1 || fnmatch($0, $1, 0) == 0 }
    }
  }
}
