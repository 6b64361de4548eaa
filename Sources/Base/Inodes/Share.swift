// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import SwiftProtobuf
package import Trust

/// The people who work in a shared folder. ``PathAccess`` says what follows from it.
package struct Share: Hashable, Sendable {
  package enum Role: Hashable, Comparable, Sendable {
    case reader
    case writer
    /// A writer who also chooses the members.
    case manager
  }

  package struct Member: Hashable, Sendable {
    package var person: TreePath
    package var mayWrite: Bool

    package init(_ person: TreePath, mayWrite: Bool) {
      self.person = person
      self.mayWrite = mayWrite
    }
  }

  package static let membersMax: Int = 256

  /// The person who chooses the members.
  package var manager: TreePath
  package var members: [Member]
  /// Whether the share only keeps other people's files closed outside their former share. It dissolves in another one.
  package var isAutomatic: Bool
  /// Whether a task must still give other users' files in this automatic share to the manager.
  package var isHandingOver: Bool = false

  package init(manager: TreePath, members: [Member] = [], isAutomatic: Bool = false) {
    self.manager = manager
    self.members = members
    self.isAutomatic = isAutomatic
  }

  /// Nil for outsiders, which include all processes.
  package func role(of caller: CallerIdentity) -> Role? {
    if case .process = caller { return nil }
    guard let person = caller.path else { return nil }
    if person == self.manager { return .manager }
    return self.members.first { $0.person == person }.map { $0.mayWrite ? .writer : .reader }
  }

  /// This share with another manager. The former manager loses access.
  package func managed(by user: TreePath) -> Share {
    var share: Share = self
    share.manager = user
    share.members.removeAll { $0.person == user }
    return share
  }

  package func hasWriter(_ person: TreePath) -> Bool { self.role(of: .principal(person)) ?? .reader >= .writer }

  package init(_ message: Blocktree_V1_Share) throws(RecordError) {
    guard message.members.count <= Self.membersMax else { throw .tooLarge("share") }
    self.init(manager: try TreePath(field: "share.manager", message.manager), isAutomatic: message.isAutomatic)
    self.isHandingOver = message.isHandingOver
    for member in message.members {
      self.members.append(Member(try TreePath(field: "share.members", member.person), mayWrite: member.mayWrite))
    }
  }

  package var message: Blocktree_V1_Share {
    .with {
      $0.manager = self.manager.description
      $0.isAutomatic = self.isAutomatic
      $0.isHandingOver = self.isHandingOver
      $0.members = self.members.map { member in
        .with { ($0.person, $0.mayWrite) = (member.person.description, member.mayWrite) }
      }
    }
  }

  /// Approximate bytes in a message.
  package var messageByteCount: Int {
    self.members.reduce(8 + self.manager.bytes.count) { $0 + 8 + $1.person.bytes.count }
  }
}
