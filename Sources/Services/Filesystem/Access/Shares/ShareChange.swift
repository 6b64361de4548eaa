// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Inodes
package import Trust

/// A requested change of a directory's share.
package enum ShareChange: Sendable {
  /// Adds members or changes their roles. Makes the share if necessary.
  case add([Share.Member])
  case remove([TreePath])
  /// Makes a person the manager, and the former manager a writer. Makes the share if necessary.
  case appoint(TreePath)
  case end

  init(_ request: Blocktree_V1_ChangeShareRequest) throws(FilesystemError) {
    let count: Int = request.add.count + request.remove.count
    guard count <= Share.membersMax else { throw .tooLarge("members", limit: Share.membersMax, found: count) }
    switch (request.add.isEmpty, request.remove.isEmpty, request.end) {
    case _ where request.asManager:
      guard count == 1, !request.end, let member = request.add.first, member.mayWrite else {
        throw .invalid(field: "as_manager")
      }
      self = .appoint(try TreePath(request: member.person))
    case (_, true, false):
      self = .add(
        try request.add.map { member throws(FilesystemError) in
          Share.Member(try TreePath(request: member.person), mayWrite: member.mayWrite)
        })
    case (true, false, false):
      self = .remove(try request.remove.map { path throws(FilesystemError) in try TreePath(request: path) })
    case (true, true, true): self = .end
    default: throw .invalid(field: request.end ? "end" : "remove")
    }
  }

  var mayMakeShare: Bool {
    switch self {
    case .add, .appoint: true
    case .remove, .end: false
    }
  }

  /// The named paths that must belong to people. A member can be removed even after its credential.
  func peopleToVerify(in share: Share) -> [TreePath] {
    switch self {
    case .add(let members): members.map(\.person)
    case .remove(let people): people.filter { share.role(of: .principal($0)) == nil }
    case .appoint(let person): [person]
    case .end: []
    }
  }

  /// The share after the change; nil if it ends.
  ///
  /// - Parameter rootOwner: the caller, if it owns the root directory. It takes the place of a manager that it removes.
  func applied(to former: Share, rootOwner: TreePath?) throws(FilesystemError) -> Share? {
    var share: Share = former
    switch self {
    case .end: return nil
    case .remove(let people):
      if people.contains(share.manager) {
        guard let rootOwner, !people.contains(rootOwner) else { throw .shareRefused(.manager) }
        share.manager = rootOwner
      }
      share.members = former.members.filter { !people.contains($0.person) && $0.person != share.manager }
    case .appoint(let person):
      guard rootOwner != nil else { throw .shareRefused(.manager) }
      share = Share(manager: person, members: former.members.filter { $0.person != person })
      return try Self.add([Share.Member(former.manager, mayWrite: true)]).applied(to: share, rootOwner: rootOwner)
    case .add(let members):
      (share.isAutomatic, share.isHandingOver) = (false, false)
      guard !members.contains(Share.Member(share.manager, mayWrite: false)) else { throw .shareRefused(.manager) }
      for member in members where member.person != share.manager {
        share.members.removeAll { $0.person == member.person }
        share.members.append(member)
      }
      share.members.sort { $0.person < $1.person }
      guard share.members.count <= Share.membersMax else { throw .limitReached("members") }
    }
    return share
  }
}
