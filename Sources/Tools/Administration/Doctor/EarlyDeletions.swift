// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The items that a cluster has recently deleted from its trash to make room.
package struct EarlyDeletions: Hashable, Sendable {
  /// The directory that the cluster serves.
  let directory: String
  let itemCount: UInt64
  let lastTime: Timestamp

  package init(directory: String, itemCount: UInt64, lastTime: Timestamp) {
    (self.directory, self.itemCount, self.lastTime) = (directory, itemCount, lastTime)
  }
}
