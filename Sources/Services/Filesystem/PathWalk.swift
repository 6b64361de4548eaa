// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The directories from a process's home to the current position of a path lookup.
struct PathWalk: Sendable {
  private(set) var directories: [InodeState]
  /// Findings about each directory.
  private var findings: [DirectoryFindings]
  /// The names from the domain's root to the last directory. Symbolic links are resolved.
  private(set) var walkedComponents: [PathComponent]
  private let homeDirectory: InodeState
  private let home: [PathComponent]
  /// Whether the path may be longer than a `TreePath` normally allows.
  private let allowsLongPaths: Bool

  private struct DirectoryFindings: Sendable {
    /// Whether the key in the entry that led to the directory is compromised.
    var isCompromised = false
    /// Whether the caller has the key of this directory, or of one above it.
    var isReadable = false
    /// Whether the caller may pass all directories above this one.
    var isReached: Bool
  }

  /// - Parameters:
  ///   - isReached: whether the caller may pass all directories above the home.
  ///   - isUnlimited: whether the path may be longer than a `TreePath` normally allows.
  init(root: InodeState, home: TreePath, isReached: Bool, isUnlimited: Bool = false) {
    self.allowsLongPaths = isUnlimited
    self.findings = [DirectoryFindings(isReached: isReached)]
    self.homeDirectory = root
    self.home = home.components
    self.directories = [root]
    self.walkedComponents = self.home
  }

  /// The current directory.
  var directory: InodeState { self.directories.last ?? self.homeDirectory }

  /// Whether the caller has the key of the last directory, or of one above it.
  var callerHoldsKey: Bool { self.findings.last?.isReadable ?? false }

  /// Whether the caller may pass all directories before the last one.
  var mayReachDirectory: Bool { self.findings.last?.isReached ?? false }

  /// Records that the caller has the key of the last directory.
  mutating func setCallerHoldsKey() {
    if !self.findings.isEmpty { self.findings[self.findings.count - 1].isReadable = true }
  }

  /// The first entry below the home whose key is compromised.
  var firstCompromisedEntry: CompromisedEntry? {
    guard let index = self.findings.firstIndex(where: \.isCompromised), index > 0 else { return nil }
    return CompromisedEntry(
      directory: self.directories[index - 1], name: self.walkedComponents[self.home.count + index - 1])
  }

  /// - Parameter isReached: whether the caller may pass all directories so far.
  mutating func enter(_ directory: InodeState, _ entry: DirectoryEntry, isCompromised: Bool, isReached: Bool) {
    let name = entry.name
    // The entry of a cut-off directory has no key, so the key of its parent does not open it.
    let isReadable = self.callerHoldsKey && entry.key != nil
    self.findings.append(DirectoryFindings(isCompromised: isCompromised, isReadable: isReadable, isReached: isReached))
    self.directories.append(directory)
    self.walkedComponents.append(name)
  }

  /// Goes back to the last directory that lies on `path`. Returns the names that remain to be looked up from there; nil
  /// when the path lies outside the home.
  mutating func backtrackToward(_ path: [PathComponent]) -> ArraySlice<PathComponent>? {
    guard path.starts(with: self.home) else { return nil }
    let common = zip(path, self.walkedComponents).prefix { $0 == $1 }.count
    self.walkedComponents.removeLast(self.walkedComponents.count - common)
    self.directories.removeLast(self.directories.count - 1 - (common - self.home.count))
    self.findings.removeLast(self.findings.count - self.directories.count)
    return path[common...]
  }

  /// The path to follow after a symbolic link in the last directory: the link's target and then `rest`.
  ///
  /// ".." removes the preceding name of the target, even if that name is a symbolic link itself. The parent of the root
  /// is the root.
  func expandedPath(
    following target: [UInt8], then rest: ArraySlice<PathComponent>
  ) throws(FilesystemError) -> [PathComponent] {
    var names = target.first == UInt8(ascii: "/") ? [] : self.walkedComponents
    for part in target.split(separator: UInt8(ascii: "/")) {
      if part.elementsEqual([UInt8(ascii: ".")]) { continue }
      if part.elementsEqual([UInt8(ascii: "."), UInt8(ascii: ".")]) {
        _ = names.popLast()
        continue
      }
      do { names.append(try PathComponent(bytes: Array(part))) } catch { throw .invalidPath(error) }
    }
    guard names.count + rest.count <= TreePath.byteCountMax / 2 else { throw .loop }
    return names + rest
  }

  /// The path of the last directory, or of a name in it.
  func path(_ name: PathComponent? = nil) throws(FilesystemError) -> TreePath {
    let components = self.walkedComponents + (name.map { [$0] } ?? [])
    if self.allowsLongPaths { return TreePath(found: components) }
    do { return try TreePath(components) } catch { throw .invalidPath(error) }
  }
}
