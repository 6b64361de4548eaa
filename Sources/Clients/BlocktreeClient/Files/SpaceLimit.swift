// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema

/// A limit on space, and the space in use.
public struct SpaceLimit: Hashable, Sendable {
  public enum Scope: Hashable, Sendable {
    /// Everything below the directory that had this path when the limit was set.
    case directory(String)
    /// The files of the owner with this path.
    case owner(String)
  }

  public var scope: Scope
  /// The limit in bytes.
  public var byteCountMax: UInt64
  /// Bytes in use. Can exceed the limit if that was lowered.
  public var usedByteCount: UInt64
  /// Whether existing files are still being counted. The limit does not apply yet, and ``usedByteCount`` is too low.
  public var isCounting: Bool
  /// The inode number of the limited directory, which a rename does not change. Nil for an owner, and for the
  /// directory that the cluster serves.
  package var directoryInode: UInt64?

  public init(_ scope: Scope, byteCountMax: UInt64, usedByteCount: UInt64, isCounting: Bool = false) {
    self.scope = scope
    self.byteCountMax = byteCountMax
    self.usedByteCount = usedByteCount
    self.isCounting = isCounting
  }

  /// Bytes that can still be stored within the limit.
  public var availableByteCount: UInt64 { self.byteCountMax - min(self.usedByteCount, self.byteCountMax) }

  /// Nil if the message names no scope that this release knows.
  init?(_ message: Blocktree_V1_SpaceLimit) {
    let scope: Scope
    switch message.scope {
    case .directory(let path)?: scope = .directory(path)
    case .owner(let path)?: scope = .owner(path)
    case nil: return nil
    }
    self.init(
      scope, byteCountMax: message.limitBytes, usedByteCount: message.usedBytes, isCounting: message.counting)
    self.directoryInode = message.directoryInode == 0 ? nil : message.directoryInode
  }

  /// Compares the public properties.
  public static func == (left: SpaceLimit, right: SpaceLimit) -> Bool {
    left.scope == right.scope && left.byteCountMax == right.byteCountMax && left.usedByteCount == right.usedByteCount
      && left.isCounting == right.isCounting
  }

  public func hash(into hasher: inout Hasher) {
    hasher.combine(self.scope)
    hasher.combine(self.byteCountMax)
  }
}

extension BlocktreeError {
  /// The directory or owner whose limit on space refused a change; nil for other errors. The metadata `limit` has the
  /// limit in bytes.
  public var exceededSpaceLimit: SpaceLimit.Scope? {
    guard self.reason == .limitReached else { return nil }
    if let path = self.metadata["quota_directory"] { return .directory(path) }
    return self.metadata["quota_owner"].map { .owner($0) }
  }

  /// For a full quota or disk: the least space that the refused change needs; nil if that is unknown. A node reports
  /// only the part of a long write that it has refused.
  package var neededByteCount: UInt64? {
    [self.writeByteCount, self.metadata["growth"].flatMap { UInt64($0) }].compactMap(\.self).filter { $0 > 0 }.max()
  }

  /// Adds the size of the refused write to the error of a full quota or disk.
  package func needing(_ byteCount: UInt64?) -> BlocktreeError {
    var error: BlocktreeError = self
    if self.reason == .noSpace || self.exceededSpaceLimit != nil { error.writeByteCount = byteCount }
    return error
  }

  /// Whether a directory was not moved because it has too many files to move it into or out of a limit on space.
  public var isMoveBetweenSpaceLimits: Bool {
    self.reason == .limitReached && self.metadata["field"] == "files in a directory that moves between limits"
  }
}
