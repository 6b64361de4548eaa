// SPDX-License-Identifier: Apache-2.0

package import Inodes

/// The files whose descriptions a holder of leases does not cache until its operation is answered. The commit that
/// completes the operation need not recall them.
package struct ForgottenFiles: Hashable, Sendable {
  package static let countMax: Int = 8

  let files: [FileID]
  let holder: LeaseHolderID

  package init(_ files: [FileID], by holder: LeaseHolderID) { (self.files, self.holder) = (files, holder) }
}

extension Commit {
  /// The effects of one change in this commit; see ``CachedDataChange/all(from:to:by:)``.
  func cachedDataChanges(from old: InodeRecord?, to new: InodeRecord?) -> [CachedDataChange] {
    var changes: [CachedDataChange] = CachedDataChange.all(from: old, to: new, by: self.leaseHolder)
    // Such a holder caches the files that it creates. As their origin, it gets recalls even in their quiet time.
    let forgotten: ForgottenFiles? = self.operations.lazy.compactMap(\.forgottenFiles).first { forgotten in
      old.map { forgotten.files.contains($0.fileID) } ?? (forgotten.holder == self.leaseHolder)
    }
    for index in changes.indices where changes[index].subject.data == .description {
      changes[index].origin = forgotten?.holder
    }
    return changes
  }
}
