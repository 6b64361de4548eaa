// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The people of a shared folder, in JSON and as text.
struct ShareJSON: Encodable {
  var manager: String
  var writers: [String]
  var readers: [String]
  /// Absent for an ordinary share.
  var isAutomatic: Bool?

  init(_ share: FolderShare) {
    self.manager = share.manager
    self.isAutomatic = share.isAutomatic ? true : nil
    self.writers = share.members.filter(\.mayWrite).map(\.person)
    self.readers = share.members.filter { !$0.mayWrite }.map(\.person)
  }

  var text: String {
    if self.isAutomatic == true { return "shared automatically, for \(self.manager) alone" }
    let members: [String] = self.writers + self.readers.map { "\($0) (read-only)" }
    return "shared by \(self.manager) with \(members.isEmpty ? "no other user" : members.joined(separator: ", "))"
  }
}
