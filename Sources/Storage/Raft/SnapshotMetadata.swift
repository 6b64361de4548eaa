// SPDX-License-Identifier: Apache-2.0

/// The metadata of a snapshot. It contains all entries through `position`, where this membership was in force.
public struct SnapshotMetadata: Hashable, Sendable {
  public var position: LogPosition
  public var membership: Membership
  /// The index of this membership's entry, or zero for the cluster's first membership.
  public var membershipIndex: LogIndex

  public init(position: LogPosition, membership: Membership, membershipIndex: LogIndex) {
    self.position = position
    self.membership = membership
    self.membershipIndex = membershipIndex
  }
}
