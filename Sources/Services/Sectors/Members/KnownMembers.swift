// SPDX-License-Identifier: Apache-2.0

package import Raft
package import Trust

/// The member ids and paths of the processes that a member knows. It checks with them that no process sends as another
/// member.
package struct KnownMembers: Sendable {
  /// The present member at a path; nil if unknown.
  package var member: @Sendable (TreePath) -> MemberID?
  /// The path of a present or former member; nil if unknown.
  package var path: @Sendable (MemberID) -> TreePath?

  package init(
    member: @escaping @Sendable (TreePath) -> MemberID?, path: @escaping @Sendable (MemberID) -> TreePath?
  ) {
    self.member = member
    self.path = path
  }

  /// For a process without a store, which knows no members.
  package static let none = KnownMembers(member: { _ in nil }, path: { _ in nil })

  /// Throws `wrongMember` if the process at a path cannot be this member. A new process may use any id that belongs to
  /// no other process, because the cluster may not have stored the process's id yet.
  ///
  /// - Parameter own: the id of the process that checks.
  func check(sender: MemberID, at path: TreePath, own: MemberID) throws(MemberError) {
    let known = self.member(path)
    guard sender != own, known == nil || known == sender, (self.path(sender) ?? path) == path else {
      throw .wrongMember(.sender, expected: known)
    }
  }
}
