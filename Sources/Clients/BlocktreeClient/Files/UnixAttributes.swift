// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf

/// Attributes of a file that only Unix machines use: numeric users and groups, and file types that only a kernel
/// understands. The domain does not check permissions by them. Nil values were never set.
public struct UnixAttributes: Hashable, Sendable {
  /// The type of the file on a machine. Programs must expect kinds that they do not know.
  public struct Kind: RawRepresentable, Hashable, Sendable {
    public let rawValue: Int

    public init(rawValue: Int) { self.rawValue = rawValue }

    /// The type is the one that the domain reports.
    public static let ordinary = Kind(rawValue: 0)
    public static let fifo = Kind(rawValue: 1)
    public static let socket = Kind(rawValue: 2)
    public static let characterDevice = Kind(rawValue: 3)
    public static let blockDevice = Kind(rawValue: 4)
  }

  /// The numeric user id of the owner.
  public var uid: UInt32?
  public var gid: UInt32?
  /// The mode that the machine uses.
  public var mode: FileMode?
  /// Set when the file is created, and never changed.
  public var kind: Kind
  /// The device number, in the 32-bit format of the Linux kernel.
  public var device: UInt32

  public init(
    uid: UInt32? = nil, gid: UInt32? = nil, mode: FileMode? = nil, kind: Kind = .ordinary, device: UInt32 = 0
  ) {
    self.uid = uid
    self.gid = gid
    self.mode = mode
    self.kind = kind
    self.device = device
  }

  init(_ message: Blocktree_V1_UnixAttributes) {
    self.init(
      uid: message.hasUid ? message.uid : nil, gid: message.hasGid ? message.gid : nil,
      mode: message.hasMode ? FileMode(rawValue: UInt16(truncatingIfNeeded: message.mode)) : nil,
      kind: Kind(rawValue: message.type.rawValue), device: message.device)
  }

  var message: Blocktree_V1_UnixAttributes {
    .with {
      if let uid { $0.uid = uid }
      if let gid { $0.gid = gid }
      if let mode { $0.mode = UInt32(mode.rawValue) }
      $0.type = Blocktree_V1_UnixFileType(rawValue: self.kind.rawValue) ?? .unspecified
      $0.device = self.device
    }
  }
}
