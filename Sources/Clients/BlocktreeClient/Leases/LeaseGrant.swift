// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema

/// A lease of a directory, and the parts of one answer that it covers.
package struct LeaseGrant: Hashable, Sendable {
  package var directory: FileID
  /// Whether the lease covers anything. False until the cluster has stored it.
  package var isUsable = true
  package var coversAbsentNames = true
  package var uncoveredNames: Set<FileID> = []
  package var uncoveredDescriptions: Set<FileID> = []

  package init(of directory: FileID) { self.directory = directory }

  init(_ message: Blocktree_V1_LeaseGrant) throws {
    self.directory = try FileID(message.directory)
    self.isUsable = message.isUsable
    self.coversAbsentNames = message.coversAbsentNames
    self.uncoveredNames = Set(try message.uncoveredNames.map { try FileID($0) })
    self.uncoveredDescriptions = Set(try message.uncoveredDescriptions.map { try FileID($0) })
  }
}
