// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
package import GRPCCore
private import Support
internal import SwiftProtobuf

/// Decides whether a failed call may have changed something, from its error and from the requests that it has sent.
package final class CallEffects: Sendable {
  private struct State {
    /// Whether a node stores the data of this write step by step.
    var isStepwise: Bool = false
    var byteCount: Int = 0
    var hasSent: Bool = false
    /// Whether a node may have applied a part of the call. Its error then concerns only the rest.
    var hasSentStep: Bool = false
  }

  private let method: MethodDescriptor
  private let changesState: Bool
  private let state: Mutex<State> = Mutex(State())

  package init(_ method: MethodDescriptor, changesState: Bool) {
    // A lock ends with its call.
    (self.method, self.changesState) = (method, changesState && method.service != Blocktree_V1_LockService.descriptor)
  }

  /// The same call, whose requests this object sees.
  package func observing(_ call: ByteCall) -> ByteCall {
    guard self.changesState else { return call }
    var observed: ByteCall = call
    observed.next = {
      let request: [UInt8]? = try await call.next()
      if let request { self.note(request) }
      return request
    }
    return observed
  }

  private func note(_ request: [UInt8]) {
    self.state.withLock { state in
      defer { state.hasSent = true }
      if self.method.method == "Session" { state.hasSentStep = true }
      guard self.method == Blocktree_V1_FilesystemService.Method.Write.descriptor,
        !state.hasSent || state.isStepwise && !state.hasSentStep,
        let message = try? Blocktree_V1_WriteRequest(serializedBytes: request)
      else { return }
      if !state.hasSent {
        state.isStepwise = [.append, .atOffset].contains(message.header.writeMode) && !message.header.hasOperation
      }
      state.byteCount += message.data.count
      state.hasSentStep = state.isStepwise && state.byteCount > Client.transferByteCountMax
    }
  }

  /// - Parameter error: nil if the caller's own code has failed, which says nothing about the node.
  package func mayBeDone(after error: BlocktreeError?) -> Bool {
    self.state.withLock { state in
      guard state.hasSent, let error else { return state.hasSent }
      // A stream is never sent twice, so a failure to connect means that nothing went out.
      return error.mayBeDone || state.hasSentStep && error.reason != .peerUnreachable
    }
  }
}
