// SPDX-License-Identifier: Apache-2.0

/// A request of the kernel, on behalf of a program.
package struct FUSERequest: Hashable, Sendable {
  /// Identifies the request until it is answered.
  package var unique: UInt64
  /// The file of the request; for names, the directory that contains them.
  package var node: FUSENode
  /// The calling user, in the mount's user namespace. The kernel fills its page cache on behalf of the first user that
  /// needs the data. When it writes from this cache, the user is unknown.
  package var uid: UInt32
  package var gid: UInt32
  /// 0 if this process cannot see the thread.
  package var callingThreadID: UInt32
  package var operation: FUSEOperation

  package init(
    unique: UInt64, node: FUSENode, uid: UInt32, gid: UInt32, callingThreadID: UInt32, operation: FUSEOperation
  ) {
    self.unique = unique
    self.node = node
    self.uid = uid
    self.gid = gid
    self.callingThreadID = callingThreadID
    self.operation = operation
  }
}

/// A file or directory, identified by a number that the filesystem chooses in a ``FUSEEntry``.
package struct FUSENode: RawRepresentable, Hashable, Sendable {
  package let rawValue: UInt64

  package init(rawValue: UInt64) { self.rawValue = rawValue }

  /// The mounted directory. It exists without a lookup, and is never forgotten.
  package static let root = FUSENode(rawValue: 1)
}

/// An open file or directory, identified by a number that the filesystem chooses in a ``FUSEOpenReply``.
package struct FUSEHandle: RawRepresentable, Hashable, Sendable {
  package let rawValue: UInt64

  package init(rawValue: UInt64) { self.rawValue = rawValue }
}

/// The owner of a lock: a process for POSIX locks, an opening for `flock`. The numbers of existing owners are unique.
package struct FUSELockOwner: RawRepresentable, Hashable, Sendable {
  package let rawValue: UInt64

  package init(rawValue: UInt64) { self.rawValue = rawValue }
}

/// A time since 1970.
package struct FUSETime: Hashable, Sendable {
  package var seconds: Int64
  /// 0 to 999,999,999.
  package var nanoseconds: UInt32

  package init(seconds: Int64, nanoseconds: UInt32) {
    self.seconds = seconds
    self.nanoseconds = nanoseconds
  }
}
