// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Support

/// Fills an existing empty directory in place, when it cannot be replaced: a disk is mounted on it, its parent belongs
/// to another user, or the path is a symbolic link.
enum InPlaceDirectoryCreation {
  /// The directory for new content until it is complete.
  static let temporaryName = ".incomplete"
  /// The directory counts as a node or a store only when these exist, so they are moved last.
  private static let namesMovedLast = ["node.json", "store"]

  /// Whether a node or a store can be made in a directory with these names. Ignores `lost+found`, which
  /// is on every new disk, and the remains of a crash.
  static func isVacant(_ names: [String]) -> Bool {
    names.allSatisfy { $0 == "lost+found" || $0 == self.temporaryName }
  }

  /// Whether a directory must be filled in place.
  ///
  /// - Parameter names: the names in the directory.
  static func mustFillInPlace(_ path: String, _ names: [String]) -> Bool {
    !names.isEmpty || !self.canBeRenamed(path) || access(OwnerOnlyFiles.split(path).parent, W_OK) != 0
      || self.isMounted(path)
  }

  /// Whether `rename` can replace the directory. It cannot if the path ends with a symbolic link or a dot.
  private static func canBeRenamed(_ path: String) -> Bool {
    let (parent, name) = OwnerOnlyFiles.split(path)
    var status = stat()
    guard name != ".", name != "..", lstat("\(parent)/\(name)", &status) == 0 else { return false }
    return status.st_mode & S_IFMT == S_IFDIR
  }

  private static func isMounted(_ path: String) -> Bool {
    guard let resolved = realpath(path, nil) else { return false }
    defer { free(resolved) }
    // proc(5): the fifth field is the mount point, in which spaces and similar characters are octal numbers.
    var place = ""
    for byte in UnsafeBufferPointer(start: resolved, count: strlen(resolved)) {
      switch UInt8(bitPattern: byte) {
      case 0x20: place += "\\040"
      case 0x09: place += "\\011"
      case 0x0A: place += "\\012"
      case 0x5C: place += "\\134"
      case let other: place.unicodeScalars.append(Unicode.Scalar(other))
      }
    }
    guard let file = fopen("/proc/self/mountinfo", "re") else { return false }
    defer { fclose(file) }
    var line: UnsafeMutablePointer<CChar>?
    var capacity = 0
    defer { free(line) }
    while getline(&line, &capacity, file) > 0, let line {
      let bytes = UnsafeBufferPointer(start: line, count: strlen(line)).lazy.map { UInt8(bitPattern: $0) }
      let fields = bytes.split(separator: 0x20, maxSplits: 5)
      if fields.count > 4, fields[4].elementsEqual(place.unicodeScalars.map { UInt8(truncatingIfNeeded: $0.value) }) {
        return true
      }
    }
    return false
  }

  /// Fills the directory, completely or not at all, and makes it private.
  static func fillDirectory<Result>(
    _ path: String, keeping kept: String?, _ fill: (_ temporary: String) async throws -> Result
  ) async throws -> Result {
    let temporary = "\(path)/\(self.temporaryName)"
    let lock = try OwnerOnlyFiles.makeLockedDirectory(temporary, for: path, keeping: kept)
    defer { OwnerOnlyFiles.unlock(lock) }
    var moved: [String] = []
    do {
      let result = try await fill(temporary)
      try OwnerOnlyFiles.synchronize(directory: temporary)
      guard chmod(path, 0o700) == 0 else { throw NodeError.systemError("chmod", path) }
      try self.moveContent(into: path) { moved.append($0) }
      return result
    } catch {
      for name in moved.reversed() { OwnerOnlyFiles.removeTree("\(path)/\(name)") }
      OwnerOnlyFiles.removeTree(temporary, keeping: kept)
      throw error
    }
  }

  /// Continues the moves of a restore that was killed after its journal had arrived.
  static func finishInterruptedMoves(in directory: NodeDirectory) throws(NodeError) {
    let temporary: String = "\(directory.path)/\(self.temporaryName)"
    guard OwnerOnlyFiles.exists(temporary) else { return }
    if OwnerOnlyFiles.exists(directory.stateFile) {
      rmdir(temporary)
    } else {
      try self.moveContent(into: directory.path)
    }
  }

  private static func moveContent(into path: String, moved: (_ name: String) -> Void = { _ in }) throws(NodeError) {
    let temporary: String = "\(path)/\(self.temporaryName)"
    let names: [String] = try OwnerOnlyFiles.list(temporary) ?? []
    // A restore's journal comes first: it tells a repeated command that the remaining files are complete.
    let first: [String] = names.filter { $0 == RestoreJournal.fileName }
    let last: [String] = names.filter(self.namesMovedLast.contains)
    for group in [first, names.filter { !(first + last).contains($0) }, last] where !group.isEmpty {
      for name in group {
        guard rename("\(temporary)/\(name)", "\(path)/\(name)") == 0 else {
          throw NodeError.systemError("rename", path)
        }
        moved(name)
      }
      try OwnerOnlyFiles.synchronize(directory: path)
    }
    guard rmdir(temporary) == 0 else { throw NodeError.systemError("rmdir", temporary) }
  }
}
