// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import GRPCCore
package import GRPCProtobuf

extension Blocktree_V1_Failure {
  /// The failure of one operation of a session stream, with the status that a single call would return.
  package init(_ status: GoogleRPCStatus) {
    self.init()
    self.code = Int32(status.code.rawValue)
    self.message = status.message
    for detail in status.details {
      if let info = detail.errorInfo {
        self.reason = info.reason
        self.metadata = info.metadata
      }
    }
  }
}
