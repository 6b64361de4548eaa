// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The changes that accompany a permitted crossing, so that it wakes no rights and can be undone.
struct CrossingEffect: Sendable {
  /// The caller, if it takes another person's file out of all shares.
  var newOwner: TreePath?
  /// The share for a directory that may take other people's files out of all shares.
  var automaticShare: Share?
  /// An existing automatic share that receives files from another share.
  var receiver: FileID?
  /// The automatic shares that end, because they enter another share.
  var dissolved: [FileID] = []
  /// The share whose people can read everything that crosses, so that their keys open nothing more.
  var readers: Share?

  /// - Parameter entry: gets a mark if a principal loses its key.
  func apply(to entry: inout DirectoryEntry, _ edit: inout Edit) async throws(FilesystemError) {
    try await self.changeShares(at: entry.fileID, &edit)
    guard let owner = self.newOwner else { return }
    let former: AttributesPart = try await edit.attributes(of: entry.fileID)
    let next: AttributesPart = OwnerChange.takeOver(former, by: owner)
    if next.readcaps != former.readcaps { entry.isMarkedCompromised = true }
    try await edit.changeAttributes(of: entry.fileID) { $0 = next }
  }

  /// Lets files that enter an automatic share pass to its manager, because their owners can no longer reach them.
  ///
  /// - Parameter way: the directories from the home to the files' new parent.
  mutating func findReceiver(
    of crossing: ShareCrossing, on way: [FileID], _ edit: inout Edit
  ) async throws(FilesystemError) {
    guard crossing.from != nil, crossing.to?.isAutomatic == true else { return }
    for directory in way.reversed().prefix(while: { $0.generation == way.last?.generation })
    where try await edit.attributes(of: directory).share != nil {
      self.receiver = directory
      return
    }
  }

  func changeShares(at top: FileID, _ edit: inout Edit) async throws(FilesystemError) {
    for folder in self.dissolved { try await edit.changeAttributes(of: folder) { $0.share = nil } }
    if let receiver { try await edit.changeAttributes(of: receiver) { $0.share?.isHandingOver = true } }
    guard var share = self.automaticShare else { return }
    share.isHandingOver = true
    try await edit.changeAttributes(of: top) {
      ($0.share, $0.rules.mode, $0.rules.entries) = (share, Mode(truncating: 0o700), [])
    }
  }
}
