// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf

/// The program that a mount or a WebDAV server acts for. The node uses it to recognize saves and temporary files.
package struct RequestOrigin: Hashable, Sendable {
  /// Identifies the program's process; nil if it is unknown.
  package var process: UInt64?
  /// The ``FileInfo/contentToken`` of the file that the request displaces, if the mount has written all of its content.
  package var ownContentToken: String?

  package init(process: UInt64? = nil, ownContentToken: String? = nil) {
    (self.process, self.ownContentToken) = (process, ownContentToken)
  }

  var message: Blocktree_V1_RequestOrigin {
    .with { ($0.process, $0.ownContentToken) = (self.process ?? 0, self.ownContentToken ?? "") }
  }
}
