// SPDX-License-Identifier: Apache-2.0

/// Tells a task that its commit has entered this member's log. A later commit can no longer overtake it.
///
/// The commit is not durable yet, and may still fail. A commit that goes to another process gives no signal.
package enum ProposalSignal {
  @TaskLocal package static var receiver: AsyncStream<Void>.Continuation?
}
