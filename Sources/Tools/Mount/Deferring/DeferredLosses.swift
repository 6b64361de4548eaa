// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Failures of deferred changes that no program has been told about.
struct DeferredLosses: Sendable {
  static let countMax: Int = 4_096

  private var losses: [TreePath: (directory: FileID?, failure: MountErrno)] = [:]
  /// Stands for all losses beyond the limit, wherever they were.
  private var overflow: MountErrno?
  /// Stays set, because the program that gets an error may ignore it.
  private(set) var hasEverFailed: Bool = false

  mutating func record(_ failure: MountErrno, at path: PathAndFileID) {
    self.hasEverFailed = true
    guard self.losses.count < Self.countMax else { return self.overflow = failure }
    self.losses[path.path] = (path.knownFile?.file, failure)
  }

  /// Removes the losses at and below a path, and returns one of them.
  mutating func take(below path: PathAndFileID) -> MountErrno? {
    let directory: FileID? = path.knownFile.flatMap { $0.name == nil ? $0.file : nil }
    var failure: MountErrno? = self.overflow.take()
    for (place, loss) in self.losses
    where path.path.isSameOrAncestor(of: place) || directory != nil && loss.directory == directory {
      (failure, self.losses[place]) = (loss.failure, nil)
    }
    return failure
  }
}
