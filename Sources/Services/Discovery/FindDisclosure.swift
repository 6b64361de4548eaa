// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Decides which nodes may see the scope of a `Find` that this node sends.
package struct FindDisclosure: Hashable, Sendable {
  package enum Decision: Hashable, Sendable {
    /// The scope tells the other node nothing new.
    case send
    /// The other node must first prove that it may read the scope.
    case sendAfterProof
    /// The scope is outside the other node's directory. Ask for the way to this directory, which contains both.
    case askUpwards(TreePath)
  }

  private let directory: TreePath
  private let isGateway: Bool

  /// - Parameter directory: contains this node's credential.
  package init(directory: TreePath, isGateway: Bool) { (self.directory, self.isGateway) = (directory, isGateway) }

  package func decision(for scope: TreePath, atNodeIn other: TreePath) -> Decision {
    // Each of the two certificates shows the directories above its node.
    if scope.isSameOrAncestor(of: other) || scope.isSameOrAncestor(of: self.directory) { return .send }
    guard other.isAncestor(of: scope) else {
      return .askUpwards(sequence(first: other, next: \.parent).first { $0.isAncestor(of: scope) } ?? .root)
    }
    // A gateway finds its sites at the nodes that store their credentials, and all of these may be storage-only.
    let asksOwnStorage: Bool = other.isSameOrAncestor(of: self.directory) && self.directory.isAncestor(of: scope)
    return self.isGateway && asksOwnStorage ? .send : .sendAfterProof
  }
}
