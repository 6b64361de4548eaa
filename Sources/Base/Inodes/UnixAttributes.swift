// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import SwiftProtobuf
package import Trust

/// Unix attributes that a machine stores with a file when it mounts the domain. The domain's own permission checks do
/// not use them. Nil means never set.
package struct UnixAttributes: Hashable, Sendable {
  /// Special files that only a kernel understands. The domain treats them as regular files.
  package enum SpecialFileKind: Hashable, Sendable {
    case fifo, socket, characterDevice, blockDevice
  }

  package var uid: UInt32?
  package var gid: UInt32?
  package var mode: Mode?
  /// Nil if the domain's own file type applies.
  package var specialFileKind: SpecialFileKind?
  /// The device number in the 32-bit form of the Linux kernel.
  package var device: UInt32 = 0

  package init(
    uid: UInt32? = nil, gid: UInt32? = nil, mode: Mode? = nil, kind: SpecialFileKind? = nil, device: UInt32 = 0
  ) {
    self.uid = uid
    self.gid = gid
    self.mode = mode
    self.specialFileKind = kind
    self.device = device
  }

  /// The attributes of a new file in a directory. If the directory has the set-group-id bit, the file gets the
  /// directory's group, and a new directory also gets the bit.
  package func forNewFile(in directory: UnixAttributes?, isDirectory: Bool) -> UnixAttributes {
    guard let directory, let mode = directory.mode, mode.rawValue & 0o2000 != 0 else { return self }
    var made = self
    made.gid = directory.gid ?? self.gid
    if isDirectory { made.mode = self.mode.map { Mode(truncating: UInt32($0.rawValue | 0o2000)) } }
    return made
  }

  /// Applies the user, group and mode that a change sets.
  package mutating func set(_ change: UnixAttributes) {
    self.uid = change.uid ?? self.uid
    self.gid = change.gid ?? self.gid
    self.mode = change.mode ?? self.mode
  }

  package mutating func clearSetID() { self.mode = self.mode?.withoutEffectiveSetID }
}

extension UnixAttributes {
  package init(_ message: Blocktree_V1_UnixAttributes) throws(RecordError) {
    var mode: Mode?
    if message.hasMode {
      guard let bits = UInt16(exactly: message.mode), let known = Mode(rawValue: bits) else {
        throw .malformed("unix.mode")
      }
      mode = known
    }
    let kind: SpecialFileKind?
    switch message.type {
    case .unspecified: kind = nil
    case .fifo: kind = .fifo
    case .socket: kind = .socket
    case .characterDevice: kind = .characterDevice
    case .blockDevice: kind = .blockDevice
    case .UNRECOGNIZED: throw .malformed("unix.type")
    }
    self.init(
      uid: message.hasUid ? message.uid : nil, gid: message.hasGid ? message.gid : nil, mode: mode, kind: kind,
      device: message.device)
  }

  package var message: Blocktree_V1_UnixAttributes {
    .with {
      if let uid { $0.uid = uid }
      if let gid { $0.gid = gid }
      if let mode { $0.mode = UInt32(mode.rawValue) }
      $0.type =
        switch self.specialFileKind {
        case nil: .unspecified
        case .fifo: .fifo
        case .socket: .socket
        case .characterDevice: .characterDevice
        case .blockDevice: .blockDevice
        }
      $0.device = self.device
    }
  }
}
