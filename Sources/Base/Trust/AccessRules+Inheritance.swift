// SPDX-License-Identifier: Apache-2.0

/// Which of mode, group and access list a new version of a file inherits from the version that it replaces.
package enum ReplacedFileInheritance: Hashable, Sendable {
  /// Mode, group and access list: for programs that set no modes, such as WebDAV clients.
  case all
  /// Group and access list: for programs that set the mode but see neither of these, as in a mounted directory.
  case groupAndAccessList
}

extension AccessRules {
  /// The rules of a file that replaces another one.
  ///
  /// Saving a file must neither open it to more readers nor lock out those it is shared with. So the new version
  /// inherits the rules of the former one. A new file that was closed on purpose keeps its own rules.
  ///
  /// - Parameters:
  ///   - former: the rules of the file that is replaced.
  ///   - directoryGroup: the group that new files get in the directory where this one was created.
  ///   - caller: the principal that replaces the file. Only the owner of a file may change its rules. If the former
  ///     file belongs to another principal who lets the caller write it, it keeps that owner.
  package func inheritingFromReplacedFile(
    _ former: AccessRules, inheriting inheritance: ReplacedFileInheritance, directoryGroup: TreePath,
    by caller: CallerIdentity
  ) -> AccessRules {
    guard self.owner == caller.path else { return self }
    var rules = self
    switch inheritance {
    case .all:
      guard self.isReadByAll else { return self }
      (rules.mode, rules.group) = (former.mode, former.group)
    case .groupAndAccessList:
      // If only the group may not read, keep the group: in another one, its members would count as others, and could
      // read.
      let deniesGroup = self.mode.others.contains(.read) && !self.mode.group.contains(.read)
      guard !deniesGroup || [self.owner, former.group].contains(self.group) else { return self }
      let hasOwnGroup = ![.root, self.owner, directoryGroup, former.group].contains(self.group)
      guard self.entries.isEmpty, !hasOwnGroup, !self.mode.deniesReading(permittedBy: former.mode) else { return self }
      // The program meant this mode for the user's own group. Use the former file's group only if that does not let
      // more principals read the file. The group `/` contains everyone, so the mode must not add any permission for it.
      let added = self.mode.groupOnlyPermissions.subtracting(former.mode.group)
      if former.group.isRoot ? added.isEmpty : !added.contains(.read) {
        rules.group = former.group
        // Members who could only read the former file must not write the new one.
        if added.contains(.write) { rules.mode = rules.mode.withoutGroupWrite }
      }
    }
    rules.entries = former.entries
    if former.owner != self.owner {
      rules.mode = rules.mode.withoutEffectiveSetID
      if former.permits(.write, caller: caller) { rules.owner = former.owner }
    }
    return rules
  }

  /// The rules with a mode that a local program has set.
  ///
  /// Such a program takes the file's group for its user's group. In the domain, a new file can have the group `/`,
  /// which contains every principal. If the mode gives that group more than others, the file gets a group without
  /// members instead: the path of its owner.
  package func settingMode(_ mode: Mode) -> AccessRules {
    var rules = self
    rules.mode = mode
    if self.group.isRoot, !mode.groupOnlyPermissions.isSubset(of: self.mode.groupOnlyPermissions) {
      rules.group = self.owner
    }
    return rules
  }

  /// The permissions that every caller has.
  package var permissionsOfEveryCaller: Permission {
    self.entries.reduce(self.mode.group.intersection(self.mode.others)) { $0.intersection($1.permission) }
  }

  private var isReadByAll: Bool { self.permissionsOfEveryCaller.contains(.read) }
}

extension Mode {
  /// Whether this mode denies reading to the group or to others where the other mode permits it.
  fileprivate func deniesReading(permittedBy other: Mode) -> Bool {
    other.group.contains(.read) && !self.group.contains(.read)
      || other.others.contains(.read) && !self.others.contains(.read)
  }
}
