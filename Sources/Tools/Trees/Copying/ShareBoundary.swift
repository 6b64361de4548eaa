// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Keeps the contents of a copied shared folder from people who are not its members.
///
/// A copy has no share of its own. Outside shares it is private, but inside one, all members of that share can read it.
package struct ShareBoundary: Sendable {
  /// The innermost share that the copy has entered.
  private var share: FolderShare?

  package init() {}

  /// The value for the entries of a directory. Throws if their copies would be open to further people.
  ///
  /// - Parameter present: the directory at `destination`, if the two are merged.
  package func entering(
    _ original: FileInfo, at source: RemotePath, copiedTo destination: RemotePath, present: FileInfo?, _ client: Client
  ) async throws -> ShareBoundary {
    var inside: ShareBoundary = self
    if original.share?.isAutomatic == false { inside.share = original.share }
    guard let share = inside.share, original.share != nil || present?.share != nil,
      let directory = present == nil ? destination.parent : destination
    else { return inside }
    let info: FileInfo = try await withErrorPath(destination.text) { try await client.stat(directory.text) }
    if info.sharePermission == nil { return inside }
    // A directory without a description may have a share, so the search ends there.
    let around: FolderShare? = await client.files(along: directory)
      .last { $0.info == nil || $0.info?.share != nil }?.info?.share
    let caller: [UInt8] = Array((client.profile.person ?? "").utf8)
    guard let around, Self.people(of: around).isSubset(of: Self.people(of: share).union([caller])) else {
      throw PathFailure(
        path: source.text,
        error: BlocktreeError(
          code: .failedPrecondition, reason: .shareRefused,
          message: "This shared folder was not copied, because other users could read the copy. "
            + "To give them its files, copy the files themselves."))
    }
    return inside
  }

  private static func people(of share: FolderShare) -> Set<[UInt8]> {
    Set(([share.manager] + share.members.map(\.person)).map { Array($0.utf8) })
  }
}
