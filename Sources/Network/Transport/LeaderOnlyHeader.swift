// SPDX-License-Identifier: Apache-2.0

/// Metadata of a call that only the leader of a cluster should perform. Any other member answers `NOT_LEADER` with the
/// leader's addresses.
///
/// Without it, each member performs the calls of the filesystem service, and a follower needs an extra hop to the
/// leader. A client that can connect to the leader itself sends this header, and learns the leader from the answer.
package enum LeaderOnlyHeader {
  package static let name = "blocktree-leader"
  package static let value = "only"
}
