// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The people of a shared folder, in JSON and as text.
struct ShareJSON: Encodable {
  var manager: String
  var writers: [String]
  var readers: [String]

  init(_ share: FolderShare) {
    self.manager = share.manager
    self.writers = share.members.filter(\.mayWrite).map(\.person)
    self.readers = share.members.filter { !$0.mayWrite }.map(\.person)
  }

  var text: String {
    let members: [String] = self.writers + self.readers.map { "\($0) (read-only)" }
    return "shared by \(self.manager) with \(members.isEmpty ? "no other person" : members.joined(separator: ", "))"
  }
}
