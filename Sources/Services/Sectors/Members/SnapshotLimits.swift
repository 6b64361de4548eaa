// SPDX-License-Identifier: Apache-2.0

internal import SectorStore

/// Limits for snapshot transfers between members.
package enum SnapshotLimits {
  /// Bytes of items in one message, as senders create them. Larger messages are slow over TLS.
  package static let requestByteCount = 128 << 10
  /// The maximum size of the items in one message, in bytes. Receivers refuse more.
  package static let acceptedRequestByteCountMax = 1 << 20
  /// The maximum number of items that begin in one message of the stream.
  package static let itemsPerRequestMax = 4_096
  /// The maximum size of one item, in bytes.
  package static let itemByteCountMax = SnapshotItem.encodedBytesMax
  /// The amount that a backup reads at a time, one piece ahead of sending.
  package static let diskBatchByteCount = 1 << 20
  /// The maximum number of bytes that are sent but not imported yet.
  package static let unacknowledgedByteCountMax: UInt64 = 8 << 20
  /// The maximum number of answers to queries for differences that wait to be sent.
  static let unansweredQueriesMax: Int = 16
  /// A sender that gets no acknowledgement for this long gives up. Creating the new store may take minutes on a slow
  /// disk, and the receiver acknowledges nothing meanwhile.
  package static let stallTimeout: Duration = .seconds(600)
  /// A receiver that hears nothing for this long accepts another sender.
  package static let senderTakeoverTimeout: Duration = .seconds(10)
}
