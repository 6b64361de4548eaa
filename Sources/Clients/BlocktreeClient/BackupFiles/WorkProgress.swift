// SPDX-License-Identifier: Apache-2.0

/// Is told how far a restore or a verification has come. Its methods must not block.
package protocol WorkProgress: Sendable {
  /// Starts to count from zero.
  ///
  /// - Parameter total: the bytes of this step; nil if unknown, and 0 for a step that counts none.
  func begin(_ step: String, total: UInt64?)
  func add(_ byteCount: UInt64)
}
