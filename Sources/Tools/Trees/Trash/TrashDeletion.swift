// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Deletes items in the trash permanently, for `btrpc trash empty` and the page.
package struct TrashDeletion: Sendable {
  package enum Outcome: Hashable, Sendable {
    case deleted
    /// The item has left the trash since it was found: it has expired, or was restored, moved or deleted.
    case gone
    /// The directory stays, because its own trash has items that are closed to the caller.
    case keptForClosedItems
    /// Parts of the directory stay, which were reported.
    case incomplete
  }

  private let client: Client
  private let taskCountMax: Int
  private let report: @Sendable (PathFailure) throws -> Void

  /// - Parameter report: gets the error for a part of a directory. The deletion continues unless this throws.
  package init(_ client: Client, taskCountMax: Int = 64, report: @escaping @Sendable (PathFailure) throws -> Void) {
    (self.client, self.taskCountMax, self.report) = (client, taskCountMax, report)
  }

  /// Deletes a file with its versions, or a directory with its contents and its own trash.
  ///
  /// - Parameter didRemove: called for each removed name.
  /// - Throws: a ``PathFailure`` if the item itself cannot be removed, or the error of `report`.
  package func delete(_ file: TrashedFile, didRemove: @escaping @Sendable () -> Void = {}) async throws -> Outcome {
    let top: RemotePath = RemotePath(file.currentPath)
    let isGone: LatchingFlag = LatchingFlag()
    let removal: TreeRemoval = TreeRemoval(
      self.client, isPermanent: true, taskCountMax: self.taskCountMax,
      removeOne: { step in
        do {
          let kept: TrashItem? = try await self.client.removeWithVersions(step.path.text, step.kind)
          didRemove()
          return kept
        } catch let error as BlocktreeError where error.reason == .notFound {
          // A directory can be restored while its contents are being deleted.
          if step.path == top { isGone.set() }
          return nil
        }
      }, report: self.report)
    switch try await removal.run(top, directories: .all) {
    case .removed(nil): return isGone.isSet ? .gone : .deleted
    case .removed: return .keptForClosedItems
    case .incomplete: return .incomplete
    }
  }
}
