// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Traces

extension TraceRecorder {
  /// Begins the span of a message from a session stream; nil if the message is not sampled. The span belongs to the
  /// trace that the sender names, and becomes the parent of the program's spans.
  func beginMessageSpan(isCall: Bool, from sender: inout MessageSenderIdentity) -> RecordedSpan? {
    let origin = sender.origin
    let span = self.beginRequest(
      (isCall ? Blocktree_V1_RelayService.Method.Call.descriptor : Blocktree_V1_RelayService.Method.Send.descriptor)
        .fullyQualifiedMethod, from: origin.flatMap { TraceContext(traceparent: $0.traceParent) })
    guard let span else { return nil }
    sender = sender.at(MessageOrigin(actor: origin?.actor ?? "", traceParent: span.traceparent))
    return span
  }
}
