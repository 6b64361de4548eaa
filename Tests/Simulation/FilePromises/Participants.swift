// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The clients of the people who share a directory. They must keep replaced files.
package struct Participants: Sendable {
  /// The path of the root directory's owner, who manages the shared directory and sees everything in it.
  static let administrator: String = "/owner"

  let administrator: Client
  let users: [String]
  private let clients: [String: Client]

  /// - Parameter users: at least two clients, by the paths of their credentials.
  package init(administrator: Client, users: [String: Client]) {
    self.administrator = administrator
    self.users = users.keys.sorted()
    self.clients = users
  }

  subscript(user: String) -> Client { self.clients[user] ?? self.administrator }
}
