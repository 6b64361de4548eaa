// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Identifies a version of a file in little memory. A restored cluster uses version numbers again, but at other times.
package struct VersionStamp: Hashable, Sendable {
  private let number: UInt64
  private let changed: Timestamp

  package init(_ info: FileInfo) { (self.number, self.changed) = (info.version, info.changed) }
}
