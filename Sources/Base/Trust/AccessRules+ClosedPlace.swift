// SPDX-License-Identifier: Apache-2.0

extension AccessRules {
  /// The rules without the mode bits for others and for the group `/`, which has every user of the domain as a member.
  package var withoutBitsForAll: AccessRules {
    var own: AccessRules = self
    own.mode = Mode(truncating: UInt32(own.mode.rawValue & (own.group.isRoot ? 0o7700 : 0o7770)))
    return own
  }

  /// The rules that still count below a directory that the caller may not pass: those that name this very caller, as
  /// owner, as a member of a group, or in the access list. Permissions for others do not count. Otherwise, closing a
  /// directory would not protect the files below it.
  package var belowClosedDirectory: AccessRules {
    var own: AccessRules = self.withoutBitsForAll
    own.entries.removeAll { $0.subject == .group(.root) }
    return own
  }

  /// Whether the caller is the owner, is in the access list, or belongs to an owning group other than `/`.
  package func names(_ caller: CallerIdentity) -> Bool {
    guard let path = caller.path else { return false }
    let isProcess: Bool = caller == .process(path)
    let subjects: [AccessEntry.Subject] =
      [.principal(self.owner)] + self.entries.map(\.subject) + (self.group.isRoot ? [] : [.group(self.group)])
    return subjects.contains { subject in
      switch subject {
      case .principal(let principal): principal == path
      case .group(let group): !isProcess && group.isAncestor(of: path)
      }
    }
  }
}
