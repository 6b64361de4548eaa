// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The permissions that a copy takes from its source. They are the same as for `btrpc cp`.
struct CopiedAccess: Sendable {
  private let source: AccessRules
  private let isSourceInShare: Bool

  /// - Parameter source: the file as the caller sees it.
  init(_ source: FileInfo) {
    (self.source, self.isSourceInShare) = (source.rules, source.sharePermission != nil)
  }

  /// The source's mode, group and access list, without the permissions that a share keeps from having an effect.
  ///
  /// - Parameter destination: the access in the directory of the copy.
  func rules(ownedBy owner: TreePath, in destination: PathAccess) -> AccessRules {
    let former: TreePath = self.source.owner
    var rules: AccessRules = self.source
    rules.owner = owner
    rules.mode = Mode(truncating: UInt32(rules.mode.rawValue & 0o777))
    guard self.isSourceInShare else { return rules }
    // A share ignores grants to all users and to a file's owner. They would count outside it, or for another owner.
    rules.entries.removeAll { (entry: AccessEntry) -> Bool in
      if owner == former, entry.permission.isEmpty { return false }
      switch entry.subject {
      case .principal(let principal): return principal == former
      case .group(let group): return group.isRoot || owner != former && group.isAncestor(of: former)
      }
    }
    if destination.share == nil {
      let added: UInt16 = owner == former ? 0o400 : 0o600
      rules.mode = Mode(truncating: UInt32(rules.mode.rawValue & 0o700 | added))
    }
    return rules
  }
}
