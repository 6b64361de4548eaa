// SPDX-License-Identifier: Apache-2.0

/// One state of a directory with a few files and one subdirectory. Each content has a size of its own, so `stat` tells
/// which content a name leads to.
struct QuietTree: Sendable {
  struct File: Hashable, Sendable {
    let name: String
    var isInSubdirectory = false
  }

  enum Change: Sendable {
    /// Creates or replaces a file.
    case write(File)
    case append(File)
    case remove(File)
    /// Renames a file at the top, and replaces another one.
    case rename(String, to: String)
    case renameSubdirectory
    /// Closes the subdirectory to all people except for its owner, or opens it again.
    case toggleAccess
  }

  static let fileNames = ["a", "b", "c"]
  static let subdirectoryNames = ["d", "e"]
  static let innerFile = File(name: "a", isInSubdirectory: true)

  /// A file is identified by its first size.
  private(set) var files = [File(name: "a"): 1, File(name: "b"): 2, Self.innerFile: 3]
  /// The size of each file, also after its removal.
  private(set) var sizes = [1: 1, 2: 2, 3: 3]
  private(set) var subdirectory = Self.subdirectoryNames[0]
  private(set) var isClosed = false
  private var lastSize = 3

  /// The size of a file; 0 if it does not exist.
  func size(of file: File) -> Int { self.files[file].flatMap { self.sizes[$0] } ?? 0 }

  func path(of file: File) -> [String] { file.isInSubdirectory ? [self.subdirectory, file.name] : [file.name] }

  func names(inSubdirectory: Bool) -> Set<String> {
    let names = self.files.keys.filter { $0.isInSubdirectory == inSubdirectory }.map(\.name)
    return Set(inSubdirectory ? names : names + [self.subdirectory])
  }

  func applying(_ change: Change) -> QuietTree {
    var next = self
    next.lastSize += 1
    switch change {
    case .write(let file): (next.files[file], next.sizes[next.lastSize]) = (next.lastSize, next.lastSize)
    case .append(let file): if let id = self.files[file] { next.sizes[id] = next.lastSize }
    case .remove(let file): next.files[file] = nil
    case .rename(let name, let other): next.files[File(name: other)] = next.files.removeValue(forKey: File(name: name))
    case .renameSubdirectory:
      next.subdirectory = Self.subdirectoryNames[self.subdirectory == Self.subdirectoryNames[0] ? 1 : 0]
    case .toggleAccess: next.isClosed.toggle()
    }
    return next
  }

  /// The changes that succeed in this state.
  var possibleChanges: [Change] {
    var changes: [Change] = [.renameSubdirectory, .toggleAccess]
    for file in Self.fileNames.map({ File(name: $0) }) + [Self.innerFile] {
      changes.append(.write(file))
      guard self.files[file] != nil else { continue }
      changes += [.append(file), .remove(file)]
      if file.isInSubdirectory { continue }
      changes += Self.fileNames.filter { $0 != file.name }.map { .rename(file.name, to: $0) }
    }
    // Otherwise there would be far more changes of files.
    return changes + [.renameSubdirectory, .toggleAccess]
  }
}
