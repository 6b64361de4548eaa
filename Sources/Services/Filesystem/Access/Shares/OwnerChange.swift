// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Gives a file from a share another owner. A share ignores the grants and keys that cover a file's owner, so they
/// would begin to count.
enum OwnerChange {
  /// The attributes with a new owner, and without the grants and keys that cover the former one. If an existing inode
  /// loses a readcap, the caller must mark its entries as compromised.
  static func transfer(_ file: AttributesPart, to owner: TreePath) -> AttributesPart {
    let former: TreePath = file.rules.owner
    guard owner != former else { return file }
    var next: AttributesPart = file
    (next.rules.owner, next.rules.mode) = (owner, file.rules.mode.withoutEffectiveSetID)
    next.rules.entries.removeAll { entry in
      switch entry.subject {
      case .principal(let principal): principal == former
      case .group(let group): group.isRoot || group.isAncestor(of: former)
      }
    }
    next.readcaps.removeAll { $0.principal == former || DeviceClaim.possiblePerson(of: $0.principal) == former }
    return next
  }

  /// The attributes of another user's file that `owner` has taken out of a share. It becomes private.
  static func takeOver(_ file: AttributesPart, by owner: TreePath) -> AttributesPart {
    var next: AttributesPart = self.transfer(file, to: owner)
    next.rules.mode = Mode(truncating: UInt32(next.rules.mode.rawValue & 0o100 | 0o600))
    if file.type == .directory {
      // In a share, no grant on a directory has counted, but all of its keys have.
      (next.rules.mode, next.rules.entries, next.readcaps) = (Mode(truncating: 0o700), [], file.readcaps)
    }
    return next
  }
}
