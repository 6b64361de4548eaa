// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import BlocktreeClient

/// The users of a share, including its manager, with their roles.
package struct ShareRoles: Sendable {
  /// The raw value is the role's name in forms.
  enum Role: String, Sendable {
    case writer, reader

    var text: String { self == .writer ? "read and write" : "read only" }
  }

  private var roles: [WebPath: Role] = [:]

  package init(writers: [String], readers: [String] = []) {
    for user in readers.compactMap(WebPath.init(tree:)) { self.roles[user] = .reader }
    for user in writers.compactMap(WebPath.init(tree:)) { self.roles[user] = .writer }
  }

  /// The share that decides about a file; empty if there is none. Leaves out removed users, whom it can still name.
  init(_ report: AccessReport, _ client: Client) async {
    let writers: [String] = report.sharedFolder.map { [$0.manager] + $0.writers } ?? []
    let readers: [String] = report.sharedFolder?.readers ?? []
    let holders: [AccessHolder] = (writers + readers).compactMap { report.holder(at: $0) }
    let absent: AbsentPeople = await AbsentPeople(among: holders, client)
    func isPresent(_ user: String) -> Bool { report.holder(at: user).map(absent.marking)?.absence != .removed }
    self.init(writers: writers.filter(isPresent), readers: readers.filter(isPresent))
  }

  var users: [WebPath] { self.roles.keys.sorted { $0.encoded < $1.encoded } }

  subscript(user: WebPath) -> Role? { self.roles[user] }

  /// The rights that users have in this share, but not in the other one.
  package func rights(beyond other: ShareRoles) -> [(user: String, rights: String)] {
    self.users.compactMap { (user: WebPath) -> (user: String, rights: String)? in
      switch (self[user], other[user]) {
      case (.writer?, nil): (user.text, "read and write")
      case (.writer?, .reader?): (user.text, "write")
      case (.reader?, nil): (user.text, "read")
      default: nil
      }
    }
  }
}
