// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// The copy that a program such as `mv` makes when a rename fails with EXDEV. It keeps the modes, but not the shares.
struct MoveByCopy: Sendable {
  /// A larger tree counts as having other people's files.
  private static let entriesMax: Int = 500_000

  let client: Client
  let source: PathAndFileID
  let target: TreePath

  /// - Throws: `shareRefused` if the copy could give more people access.
  func requireHarmless() async throws {
    let info: FileInfo = try await self.client.at(self.source).stat(self.source.description, followsLink: false)
    if try await self.containsSharedFolder(info) { throw Self.refusal("lose a folder's share") }
    if info.sharePermission != nil, await !self.isTargetProtected(), try await self.containsOpenFileOfOthers(info) {
      throw Self.refusal("open other users' files outside their shared folder")
    }
  }

  private static func refusal(_ harm: String) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .shareRefused,
      message: "This move needs a copy, which would \(harm). Use 'btrpc mv'.")
  }

  private func containsSharedFolder(_ info: FileInfo) async throws -> Bool {
    guard info.type == .directory, info.share == nil, info.directoryCount != 0 else { return info.share != nil }
    return try await self.client.shares().folders.contains {
      (try? TreePath(parsing: $0.path)).map(self.source.path.isSameOrAncestor) ?? false
    }
  }

  /// Whether the target is known to lie in a share, or below a directory that only the caller may pass.
  private func isTargetProtected() async -> Bool {
    var path: TreePath = self.target
    while let parent = path.parent, let info = try? await self.client.stat(parent.description) {
      if info.sharePermission != nil { return true }
      if self.isOwn(info), info.mode.rawValue & 0o011 == 0, info.access.isEmpty { return true }
      path = parent
    }
    return false
  }

  private func containsOpenFileOfOthers(_ top: FileInfo) async throws -> Bool {
    if self.isOpenFileOfOthers(top) { return true }
    var waiting: [String] = top.type == .directory ? [self.source.description] : []
    var count: Int = 0
    while let directory = waiting.popLast() {
      for try await entry in self.client.list(directory, includesInfo: true) {
        count += 1
        guard count <= Self.entriesMax, let info = entry.info, !self.isOpenFileOfOthers(info) else { return true }
        if info.type == .directory { waiting.append("\(directory)/\(entry.name)") }
      }
    }
    return false
  }

  private func isOpenFileOfOthers(_ info: FileInfo) -> Bool { !self.isOwn(info) && info.mode.rawValue & 0o077 != 0 }

  private func isOwn(_ info: FileInfo) -> Bool {
    info.owner.utf8.elementsEqual((self.client.profile.person ?? "").utf8)
  }
}
