// SPDX-License-Identifier: Apache-2.0

package import Raft
package import Trust

/// Detects revoked members of a delegated cluster, from the viewpoint of a follower that reads the parent cluster.
///
/// The leader keeps the membership in line with the credential files in the parent cluster. But if the leader itself
/// was revoked, the parent cluster no longer answers it, and it may be hostile. Then its followers must notice. Has no
/// side effects.
package struct RevokedMemberDetector: Sendable {
  private var suspected: Set<TreePath> = []
  /// Members whose credential files were missing, or had another key, in the last two comparisons.
  package private(set) var paths: Set<TreePath> = []

  package init() {}

  /// Compares the members with the parent cluster's answer. That answer may be slightly older than the leader's, and
  /// lack a process that was just added. So a member counts as revoked only after two comparisons in a row.
  ///
  /// - Parameters:
  ///   - members: the keys of the cluster's processes, taken from its own copies before the parent cluster was asked.
  ///   - found: the keys of the processes that the parent cluster names.
  package mutating func compare(_ members: [TreePath: Digest32], with found: [TreePath: Digest32]) {
    let missing = Set(members.filter { found[$0.key] != $0.value }.keys)
    self.paths = missing.intersection(self.suspected)
    self.suspected = missing
  }
}

extension Raft.Message {
  /// Whether the message asks the receiver to follow or elect its sender. Such messages from a revoked member are
  /// dropped, as if the network had lost them. Its replies still count, because its vote may be needed to remove it.
  package var claimsOrSeeksLeadership: Bool {
    switch self.body {
    case .preVoteRequest, .voteRequest, .heartbeat, .append, .timeoutNow, .readReply, .termNotice: true
    case .preVoteReply, .voteReply, .heartbeatReply, .appendReply, .readRequest: false
    }
  }
}
