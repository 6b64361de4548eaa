// SPDX-License-Identifier: Apache-2.0

/// Permissions for a file or directory, with the meanings and bits of POSIX.
package struct Permission: OptionSet, Hashable, Sendable, CustomStringConvertible {
  package let rawValue: UInt8

  package init(rawValue: UInt8) {
    self.rawValue = rawValue
  }

  package static let read = Permission(rawValue: 4)
  package static let write = Permission(rawValue: 2)
  /// For a directory: to reach its entries.
  package static let execute = Permission(rawValue: 1)
  package static let all: Permission = [.read, .write, .execute]

  /// The form that `ls` prints: `r-x`.
  package var description: String {
    (self.contains(.read) ? "r" : "-") + (self.contains(.write) ? "w" : "-") + (self.contains(.execute) ? "x" : "-")
  }
}

/// The mode of a file: nine permission bits, and set-user-id, set-group-id and sticky. Blocktree stores the set-id bits
/// for programs that read them, but they grant nothing.
package struct Mode: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
  package static let rawValueMax: UInt16 = 0o7777

  package let rawValue: UInt16

  /// Creates a mode from its bits; nil if there are more than 12.
  package init?(rawValue: UInt16) {
    guard rawValue <= Self.rawValueMax else { return nil }
    self.rawValue = rawValue
  }

  /// Keeps the lowest 12 bits, like chmod.
  package init(truncating rawValue: UInt32) {
    self.rawValue = UInt16(truncatingIfNeeded: rawValue) & Self.rawValueMax
  }

  package var owner: Permission { Permission(rawValue: UInt8(self.rawValue >> 6 & 7)) }
  package var group: Permission { Permission(rawValue: UInt8(self.rawValue >> 3 & 7)) }
  package var others: Permission { Permission(rawValue: UInt8(self.rawValue & 7)) }

  /// For a directory: only the owner of an entry or of the directory may remove or rename the entry.
  package var isSticky: Bool { self.rawValue & 0o1000 != 0 }

  /// The mode without the set-user-id bit, and without the set-group-id bit if the group may execute the file. If it
  /// may not, the set-group-id bit has another meaning.
  package var withoutEffectiveSetID: Mode {
    Mode(truncating: UInt32(self.rawValue & ~(self.rawValue & 0o010 != 0 ? 0o6000 : 0o4000)))
  }

  /// The mode without the permission of the group to write.
  package var withoutGroupWrite: Mode { Mode(truncating: UInt32(self.rawValue & ~0o020)) }

  /// The permissions that the group has and others do not.
  package var groupOnlyPermissions: Permission { self.group.subtracting(self.others) }

  /// Four octal digits: `0644`.
  package var description: String {
    let digits = String(self.rawValue, radix: 8)
    return String(repeating: "0", count: 4 - digits.count) + digits
  }
}
