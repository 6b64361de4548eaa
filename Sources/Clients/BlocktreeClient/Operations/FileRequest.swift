// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema

/// An operation on files, ready to be sent.
public struct FileRequest: Sendable {
  var call: any FileCall
}

extension FileRequest {
  /// Whether the request can carry an operation id, by which a process recognises a retry. False for queries, which
  /// need none.
  var takesOperationID: Bool { self.call.takesOperationID }

  var id: Blocktree_V1_OperationId? {
    get { self.call.id }
    set { self.call.id = newValue }
  }

  /// Whether the operation may be retried when its answer was lost.
  var isRepeatable: Bool {
    !self.call.isMutation || self.takesOperationID && self.id != nil
  }
}
