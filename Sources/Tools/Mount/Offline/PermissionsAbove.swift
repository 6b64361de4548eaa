// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// The attributes that decide who may use a file, besides those of the directories above it.
struct PermissionRules: Hashable, Sendable {
  private let mode: FileMode
  private let owner: String
  private let group: String
  private let access: [BlocktreeClient.AccessEntry]
  private let share: FolderShare?

  init(_ info: FileInfo) {
    (self.mode, self.owner, self.group, self.access, self.share) = (
      info.mode, info.owner, info.group, info.access, info.share
    )
  }
}

/// The permissions of the directories above a mounted one. They affect who may read its files, even if the mounted
/// directory itself stays open.
struct PermissionsAbove: Sendable {
  /// By depth, for the directories that the user may see.
  private var rules: [Int: PermissionRules] = [:]

  /// Reads the permissions again. A directory whose cluster cannot be reached counts as unchanged.
  ///
  /// - Returns: whether any have changed.
  mutating func update(above path: TreePath, in tree: some DomainTree) async -> Bool {
    let former = self.rules
    for directory in (0..<path.depth).compactMap(path.prefix(depth:)) {
      do {
        self.rules[directory.depth] = PermissionRules(try await tree.describe(PathAndFileID(directory)))
      } catch {
        if (error as? BlocktreeError)?.reason == .permissionDenied { self.rules[directory.depth] = nil }
      }
    }
    return self.rules != former
  }
}
