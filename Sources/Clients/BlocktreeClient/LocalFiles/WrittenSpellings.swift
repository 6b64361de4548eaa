// SPDX-License-Identifier: Apache-2.0

/// Finds written paths that a disk treats as equal to another path, without trusting inode numbers. Some drivers, such
/// as exfat-fuse, give each spelling of a name its own number.
struct WrittenSpellings {
  private struct Key: Hashable {
    let directory: [UInt8]
    /// Without case, and without final dots and spaces. Strings also ignore the encoding of accents.
    let foldedName: String

    init(_ path: String) {
      var (directory, name): (String, String) = LocalFile.split(path)
      while name.last == "." || name.last == " " { name.removeLast() }
      (self.directory, self.foldedName) = (Array(directory.utf8), name.lowercased().uppercased())
    }
  }

  private var paths: [Key: [String]] = [:]

  mutating func insert(_ path: String) { self.paths[Key(path), default: []].append(path) }

  /// The written path that leads to the same entry as an existing path.
  ///
  /// - Parameter list: returns the names in a directory. Two similar names differ only if it has both.
  func twin(of path: String, list: (String) throws -> [String]) rethrows -> String? {
    guard let similar = self.paths[Key(path)] else { return nil }
    if similar.contains(where: { $0.utf8.elementsEqual(path.utf8) }) { return path }
    let names: Set<[UInt8]> = Set(try list(LocalFile.split(path).directory).map { Array($0.utf8) })
    func isListed(_ path: String) -> Bool { names.contains(Array(LocalFile.split(path).name.utf8)) }
    return similar.first { !isListed($0) || !isListed(path) }
  }
}
