// SPDX-License-Identifier: Apache-2.0

package import Trust

extension AccessRules {
  /// These rules without any permissions but those of the owner.
  package var forOwnerAlone: AccessRules {
    AccessRules(owner: self.owner, group: self.group, mode: self.mode.removing(0o077))
  }

  /// These rules, closed to every caller that `other` does not permit to read. The owner keeps all permissions.
  ///
  /// If only some members of a group may read `other`, the whole group loses its permissions.
  package func limited(toReadersOf other: AccessRules) -> AccessRules {
    var rules = self
    let areOthersReaders =
      other.mode.others.contains(.read)
      && other.groups.allSatisfy { other.letsMembersRead(in: $0.path) || !self.groups(containing: $0.path).isEmpty }
    if self.mode.others.contains(.read), !areOthersReaders { rules.mode = rules.mode.removing(0o007) }
    if self.mode.group.contains(.read), !other.letsAllMembersRead(of: self.group) {
      rules.mode = rules.mode.removing(0o070)
    }
    rules.entries = self.entries.map { entry in
      guard case .group(let group) = entry.subject, entry.permission.contains(.read),
        !other.letsAllMembersRead(of: group)
      else { return entry }
      // Without an entry, the members could count as others.
      return AccessEntry(entry.subject, [])
    }
    for entry in self.entries + other.entries {
      guard case .principal(let path) = entry.subject, path != self.owner, path != other.owner,
        rules.permits(.read, caller: .principal(path)), !other.permits(.read, caller: .principal(path))
      else { continue }
      rules.entries.removeAll { $0.subject == entry.subject }
      if [Permission.read, .write].contains(where: { rules.permits($0, caller: .principal(path)) }) {
        rules.entries.append(AccessEntry(entry.subject, []))
      }
    }
    return rules.entries.count <= RecordLimits.accessEntriesMax ? rules : self.forOwnerAlone
  }

  /// These rules, closed to every caller that a directory above keeps from reading the file.
  package func limited(toReadersBelow directory: AccessRules) -> AccessRules {
    var reaching = directory
    reaching.mode = Mode(truncating: UInt32(directory.mode.rawValue & 0o111) << 2)
    reaching.entries = directory.entries.map { AccessEntry($0.subject, $0.permission.contains(.execute) ? .read : []) }
    // Permissions for a certain principal or group apply below a closed directory, too.
    reaching.entries += (self.entries + [AccessEntry(.group(self.group), self.mode.group)])
      .filter { $0.subject != .group(.root) && $0.permission.contains(.read) }
    return self.limited(toReadersOf: reaching)
  }

  private typealias Group = (path: TreePath, permission: Permission)

  /// The owning group, and the groups in the access list.
  private var groups: [Group] {
    var groups: [Group] = [(self.group, self.mode.group)]
    for entry in self.entries {
      if case .group(let path) = entry.subject { groups.append((path, entry.permission)) }
    }
    return groups
  }

  private func groups(containing directory: TreePath) -> [Group] {
    self.groups.filter { $0.path.isSameOrAncestor(of: directory) }
  }

  /// Whether the principals directly in a directory may read, unless the access list names them.
  private func letsMembersRead(in directory: TreePath) -> Bool {
    let groups = self.groups(containing: directory)
    return groups.isEmpty ? self.mode.others.contains(.read) : groups.contains { $0.permission.contains(.read) }
  }

  /// Whether the principals at any depth below a directory may read, unless the access list names them.
  private func letsAllMembersRead(of group: TreePath) -> Bool {
    self.letsMembersRead(in: group)
      && self.groups.allSatisfy { !group.isAncestor(of: $0.path) || self.letsMembersRead(in: $0.path) }
  }
}

extension Mode {
  fileprivate func removing(_ bits: UInt16) -> Mode { Mode(truncating: UInt32(self.rawValue & ~bits)) }
}
