// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Detects a program that copies or moves a file and is about to replace or remove that same file, because it sees the
/// file in two folders: `cp tree/photos/a photos/`.
///
/// A program that only names folders, or no paths, is never refused, because it may know what it does.
package struct SelfReplacementCheck: Sendable {
  /// The program's arguments that are paths in one of the folders, in their order. `isOwn` tells whether the path leads
  /// through the mount that asks.
  private let pathArgumentsInMounts: [(file: TreePath, isOwn: Bool)]

  /// - Parameters:
  ///   - process: the arguments of the program.
  ///   - folders: all folders that show the same files.
  package init(_ process: ProcessArguments, _ folders: [SiblingMounts.Folder]) {
    self.pathArgumentsInMounts = process.paths.compactMap { path in
      folders.fileInMounts(at: path).map { (file: $0.path, isOwn: $0.isOwn) }
    }
  }

  /// Whether the program's arguments tell it to put a file where it already is.
  package func isMovedOntoItself(_ file: TreePath) -> Bool {
    guard let source = self.pathArgumentsInMounts.firstIndex(where: { !$0.isOwn && $0.file == file }) else {
      return false
    }
    return self.isDestination(file, after: source)
  }

  /// Whether the arguments name this file after the source, or its directory anywhere, for example in an option.
  private func isDestination(_ file: TreePath, after source: Int) -> Bool {
    self.pathArgumentsInMounts.enumerated().contains { index, argument in
      argument.isOwn && (argument.file == file ? index > source : argument.file == file.parent)
    }
  }
}
