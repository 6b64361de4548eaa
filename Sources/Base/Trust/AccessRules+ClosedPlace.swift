// SPDX-License-Identifier: Apache-2.0

extension AccessRules {
  /// The rules that still count below a directory that the caller may not pass: those that name this very caller, as
  /// owner, as a member of a group, or in the access list. Permissions for others do not count. Otherwise, closing a
  /// directory would not protect the files below it.
  package var belowClosedDirectory: AccessRules {
    var own = self
    // The group `/` has every principal of the domain as a member.
    own.mode = Mode(truncating: UInt32(own.mode.rawValue & (own.group.isRoot ? 0o7700 : 0o7770)))
    own.entries.removeAll { $0.subject == .group(.root) }
    return own
  }
}
