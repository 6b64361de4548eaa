// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// The permissions of the directories above a mounted one. They affect who may read its files, even if the mounted
/// directory itself stays open.
struct PermissionsAbove: Sendable {
  private struct Rules: Hashable, Sendable {
    let mode: FileMode
    let owner: String
    let group: String
    let access: [BlocktreeClient.AccessEntry]
    let share: FolderShare?
  }

  /// By depth, for the directories that the user may see.
  private var rules: [Int: Rules] = [:]

  /// Reads the permissions again. A directory whose cluster cannot be reached counts as unchanged.
  ///
  /// - Returns: whether any have changed.
  mutating func update(above path: TreePath, in tree: some DomainTree) async -> Bool {
    let former = self.rules
    for directory in (0..<path.depth).compactMap(path.prefix(depth:)) {
      do {
        let info = try await tree.describe(PathAndFileID(directory))
        self.rules[directory.depth] = Rules(
          mode: info.mode, owner: info.owner, group: info.group, access: info.access, share: info.share)
      } catch {
        if (error as? BlocktreeError)?.reason == .permissionDenied { self.rules[directory.depth] = nil }
      }
    }
    return self.rules != former
  }
}
