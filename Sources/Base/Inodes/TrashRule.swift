// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import SwiftProtobuf

/// The retention of files removed from a directory, and from all directories below it without a rule of their own.
package struct TrashRule: Hashable, Sendable {
  /// How many seconds the trash keeps a file; 0 to remove it at once, nil to use the parent directory's rule.
  package var keptSeconds: UInt32?
  /// Whether this is a copy of the rule above, for the processes of a delegated directory.
  package var isInherited: Bool = false

  /// - Throws: `malformed` if the retention exceeds ``TrashName/keptSecondsMax``.
  package init(keptSeconds: UInt32?) throws(RecordError) {
    guard keptSeconds ?? 0 <= TrashName.keptSecondsMax else { throw .malformed("trash") }
    self.keptSeconds = keptSeconds
  }

  package init(_ message: Blocktree_V1_TrashRule) throws(RecordError) {
    try self.init(keptSeconds: message.hasKeptSeconds ? message.keptSeconds : nil)
    self.isInherited = message.isInherited
  }

  package var message: Blocktree_V1_TrashRule {
    .with {
      if let keptSeconds { $0.keptSeconds = keptSeconds }
      $0.isInherited = self.isInherited
    }
  }
}
