// SPDX-License-Identifier: Apache-2.0

package import Raft
package import SectorStore

/// A transport for a cluster of one member. It drops all messages.
package struct NoTransport: ReplicaTransport {
  package init() {}

  package func send(_ message: Raft.Message, payloads: [LogPayload?], to member: MemberID) {}

  package func flush() {}
}
