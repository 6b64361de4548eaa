// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// The owner, permissions and key holders of a file or directory.
struct Rights: Hashable, Sendable {
  var owner: String
  var group: String = "/"
  var mode: FileMode
  /// Permissions by user.
  var grants: [String: UInt8] = [:]
  var keyHolders: Set<String> = []

  static let read: UInt8 = 4
  static let write: UInt8 = 2
  static let pass: UInt8 = 1

  func permits(_ permission: UInt8, to user: String) -> Bool {
    if user != self.owner, let granted = self.grants[user] { return granted & permission != 0 }
    let shift: UInt16 = user == self.owner ? 6 : self.group == "/" || user.isAtOrBelow(self.group) ? 3 : 0
    return self.mode.rawValue >> shift & UInt16(permission) != 0
  }

  /// Whether the rights name a user, who then needs no permission for the directories above.
  func names(_ user: String) -> Bool {
    user == self.owner || self.grants[user] != nil || self.group != "/" && user.isAtOrBelow(self.group)
  }
}

extension Rights: CustomStringConvertible {
  init(_ info: FileInfo) {
    self.init(owner: info.owner, group: info.group, mode: info.mode, keyHolders: Set(info.readcaps))
    for entry in info.access { self.grants[entry.path] = entry.permission }
  }

  var description: String {
    let grants: [String] = self.grants.map { "\($0.key)=\($0.value)" }.sorted()
    let keys: [String] = self.keyHolders.sorted().map { "key:\($0)" }
    return (["\(self.owner):\(self.group) \(self.mode)"] + grants + keys).joined(separator: " ")
  }
}
