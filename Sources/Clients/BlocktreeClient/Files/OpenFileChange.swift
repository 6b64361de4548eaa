// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
private import Support

/// A change to an open file. It can be sent any number of times and is made once, even through another open file after
/// the first one was lost with its process.
package final class OpenFileChange: Sendable {
  private let storedID = Mutex<Blocktree_V1_OperationId?>(nil)
  private let origin: Mutex<RequestOrigin?> = Mutex(nil)

  package init() {}

  /// The origin of the first attempt. The cluster refuses a retry that differs from that attempt.
  func firstOrigin(_ present: RequestOrigin) -> RequestOrigin {
    self.origin.withLock { first in
      first = first ?? present
      return first ?? present
    }
  }

  /// The operation id that the cluster knows the change by; nil until it is first sent.
  var id: Blocktree_V1_OperationId? {
    get { self.storedID.withLock { $0 } }
    set { self.storedID.withLock { $0 = newValue } }
  }
}
