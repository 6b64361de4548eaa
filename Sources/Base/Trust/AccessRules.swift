// SPDX-License-Identifier: Apache-2.0

/// The peer of a connection.
package enum Caller: Hashable, Sendable {
  /// The peer showed no certificate. (An invalid certificate ends the connection; it never makes a caller anonymous.)
  case anonymous
  case credential(VerifiedCredential)

  package var identity: CallerIdentity {
    switch self {
    case .anonymous: .anonymous
    case .credential(let credential): credential.identity
    }
  }

  package var credential: VerifiedCredential? {
    if case .credential(let credential) = self { credential } else { nil }
  }
}

/// The identity that an operation runs as: the caller's own, or the one that a filesystem service acts for and has
/// proved. Principals of other domains are refused earlier.
package enum CallerIdentity: Hashable, Sendable {
  case anonymous
  /// A user: a person or a program.
  case principal(TreePath)
  /// A process that calls for itself. Its credential says which services it may host, and grants nothing else. It
  /// belongs to no group, so a machine that only stores data gets no permission to read that data.
  case process(TreePath)
  /// A device or login, which has the permissions of its person.
  indirect case device(DeviceClaim)

  /// The path of the credential, or of a device's person; nil for anonymous callers.
  package var path: TreePath? {
    switch self {
    case .anonymous: nil
    case .principal(let path), .process(let path): path
    case .device(let device): device.person
    }
  }

  /// The path of the caller's own credential; nil for anonymous callers.
  package var credentialPath: TreePath? {
    if case .device(let device) = self { device.path } else { self.path }
  }

  package var isLogin: Bool {
    if case .device(let device) = self { device.isLogin } else { false }
  }

  /// Whether a readcap for this principal gives the caller access. A device uses its own and its person's, and a login
  /// uses none.
  package func usesKey(of holder: TreePath) -> Bool {
    !self.isLogin && (holder == self.path || holder == self.credentialPath)
  }
}

extension VerifiedCredential {
  /// The identity that permission checks use.
  package var identity: CallerIdentity {
    switch self.kind {
    case .process: .process(self.path)
    case .user: self.device.map { .device($0) } ?? .principal(self.path)
    }
  }
}

/// One line of an access list.
package struct AccessEntry: Hashable, Sendable {
  package enum Subject: Hashable, Sendable {
    /// The principal whose credential is at this path.
    case principal(TreePath)
    /// The members of a group, which is a directory.
    case group(TreePath)
  }

  package let subject: Subject
  package let permission: Permission

  package init(_ subject: Subject, _ permission: Permission) {
    self.subject = subject
    self.permission = permission
  }
}

/// The permissions of one file: owner, group, mode bits and access list. They are checked in the order of POSIX access
/// lists (POSIX.1e draft 17, 23.1.5), where the first class that a caller belongs to decides:
///
/// 1. The owner has the owner's bits, and nothing else counts.
/// 2. A principal named in the list has the permissions of all its lines together.
/// 3. A member of the owning group or of groups in the list is granted the request if one of these groups grants all of
///    it, and is refused otherwise. Processes are members of no group.
/// 4. All other callers, including anonymous ones, have the others' bits, but anonymous callers never write.
///
/// Unlike in POSIX, the list has no mask: the group bits of the mode apply to the owning group only.
package struct AccessRules: Hashable, Sendable {
  package var owner: TreePath
  package var group: TreePath
  package var mode: Mode
  package var entries: [AccessEntry]

  package init(owner: TreePath, group: TreePath, mode: Mode, entries: [AccessEntry] = []) {
    self.owner = owner
    self.group = group
    self.mode = mode
    self.entries = entries
  }

  /// Whether `caller` may do all of `wanted`. An empty `wanted` is always permitted.
  package func permits(_ wanted: Permission, caller: CallerIdentity) -> Bool {
    let isProcess = if case .process = caller { true } else { false }
    guard let caller = caller.path else { return wanted.isSubset(of: self.mode.others.subtracting(.write)) }
    if caller == self.owner { return wanted.isSubset(of: self.mode.owner) }

    var named: Permission?
    for entry in self.entries {
      if case .principal(caller) = entry.subject { named = (named ?? []).union(entry.permission) }
    }
    if let named { return wanted.isSubset(of: named) }
    if isProcess { return wanted.isSubset(of: self.mode.others) }

    var isInGroup = false
    // A group is a directory. Its members are the principals below it, at any depth.
    if self.group.isAncestor(of: caller) {
      if wanted.isSubset(of: self.mode.group) { return true }
      isInGroup = true
    }
    for entry in self.entries {
      guard case .group(let group) = entry.subject, group.isAncestor(of: caller) else { continue }
      if wanted.isSubset(of: entry.permission) { return true }
      isInGroup = true
    }
    return isInGroup ? false : wanted.isSubset(of: self.mode.others)
  }
}
