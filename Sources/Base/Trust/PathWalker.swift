// SPDX-License-Identifier: Apache-2.0

/// The position of a path lookup that follows symbolic links. Its user looks up the names.
///
/// As in POSIX, ".." in a target leads to the parent of the directory that was reached, so the names before it are
/// looked up first. The parent of the root is the root.
package struct PathWalker: Sendable {
  package enum Failure: Error, Equatable {
    case loop
    case notDirectory
    case invalidName(PathError)
    /// A link leads to this path, which is not at or below the top.
    case outside([PathComponent])
  }

  /// The result of looking up a name.
  package enum Entry<File> {
    case file(File)
    case link(target: [UInt8])
  }

  private static let symbolicLinksMax: Int = 40

  /// The path of the current directory, without symbolic links.
  package private(set) var directory: [PathComponent]
  /// The names to look up from there, up to the next "..".
  package private(set) var names: ArraySlice<PathComponent>
  package private(set) var linkCount: Int = 0
  /// Whether the last name must be a directory, because a target ends with "/" or "/.".
  package private(set) var needsDirectory: Bool = false
  /// The steps after `names`. Nil stands for "..".
  private var laterSteps: ArraySlice<PathComponent?> = []
  private let top: [PathComponent]

  /// - Parameter top: a directory at or above `path`. Names outside it cannot be looked up.
  package init(_ path: TreePath, from top: TreePath) {
    self.top = top.components
    self.directory = self.top
    self.names = path.components.dropFirst(self.top.count)
    if self.names.count > 2 { self.directory.reserveCapacity(self.names.endIndex) }
  }

  /// The number of directories between the top and the next name.
  package var depth: Int { self.directory.count - self.top.count }
  /// Whether ".." follows after `names`.
  package var willAscend: Bool { !self.laterSteps.isEmpty }
  package var isAtLastName: Bool { self.names.count == 1 && !self.willAscend }

  /// Passes the next name, which is no link to follow.
  package mutating func enter() {
    if let name = self.names.popFirst() { self.directory.append(name) }
  }

  /// Replaces the next name, a symbolic link, with its target.
  package mutating func follow(_ target: [UInt8]) throws(Failure) {
    if self.isAtLastName, target.last == UInt8(ascii: "/") || target.suffix(2).elementsEqual("/.".utf8) {
      self.needsDirectory = true
    }
    var steps: [PathComponent?] = []
    for part in target.split(separator: UInt8(ascii: "/")) where !part.elementsEqual(".".utf8) {
      do { steps.append(part.elementsEqual("..".utf8) ? nil : try PathComponent(bytes: Array(part))) } catch {
        throw .invalidName(error)
      }
    }
    steps += self.names.dropFirst().map(Optional.some)
    self.laterSteps.insert(contentsOf: steps, at: self.laterSteps.startIndex)
    self.linkCount += 1
    guard self.linkCount <= Self.symbolicLinksMax, self.laterSteps.count <= TreePath.byteCountMax / 2 else {
      throw .loop
    }
    try self.resume(at: target.first == UInt8(ascii: "/") ? [] : self.directory)
  }

  /// Takes the next "..". Names before it that were not looked up count as directories.
  package mutating func ascend() throws(Failure) {
    try self.resume(at: self.directory + self.names)
  }

  /// Goes back to the top, to look up the directories on the way again.
  package mutating func rewind() {
    (self.names, self.directory) = (self.directory.dropFirst(self.top.count) + self.names, self.top)
  }

  private mutating func resume(at start: [PathComponent]) throws(Failure) {
    var path: [PathComponent] = start
    var keptCount: Int = min(path.count, self.directory.count)
    repeat {
      while case .some(nil) = self.laterSteps.first {
        self.laterSteps.removeFirst()
        _ = path.popLast()
      }
      keptCount = min(keptCount, path.count)
      while case .some(let name?) = self.laterSteps.first {
        self.laterSteps.removeFirst()
        path.append(name)
      }
    } while self.willAscend && !path.starts(with: self.top)
    guard path.starts(with: self.top) else { throw .outside(path) }
    self.directory.removeLast(self.directory.count - max(keptCount, self.top.count))
    self.names = path[self.directory.count...]
  }

  /// Walks to the end of the path.
  ///
  /// - Parameter lookUp: looks up a name in a directory. Also gets the position before that name.
  /// - Returns: the files from `top` down to the last one.
  package mutating func run<File>(
    from top: File, isDirectory: (File) -> Bool,
    lookUp: (PathComponent, inout File, PathWalker) async throws -> Entry<File>
  ) async throws -> [File] {
    var files: [File] = [top]
    while !self.names.isEmpty || self.willAscend {
      guard isDirectory(files[self.depth]) else { throw Failure.notDirectory }
      if let name = self.names.first {
        switch try await lookUp(name, &files[self.depth], self) {
        case .link(let target): try self.follow(target)
        case .file(let file):
          files.append(file)
          self.enter()
        }
      } else {
        try self.ascend()
      }
      files.removeLast(files.count - 1 - self.depth)
    }
    if self.needsDirectory, !isDirectory(files[self.depth]) { throw Failure.notDirectory }
    return files
  }
}
