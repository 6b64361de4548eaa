// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import Inodes
import SwiftProtobuf

/// Attempts to use `/shop/team`, which `/dora` manages. The guest is a writer, and `/kim` a reader. The files have the
/// mode 0666, and belong to `/ann`, who was removed.
enum SharedFolderCalls {
  static let folder: String = "/shop/team"
  static let plan: String = "/shop/team/plan"

  static func prepare(_ domain: Domain) async throws {
    let manager: Client = domain.directoryOwner
    try await manager.makeDirectory(Self.folder)
    try await manager.share(Self.folder, with: ["/ann", "/site/people/gus"])
    try await manager.share(Self.folder, with: ["/kim"], readOnly: true)
    try await Self.makeFile(Self.plan, domain)
    try await manager.unshare(Self.folder, from: ["/ann"])
  }

  private static func makeFile(_ path: String, _ domain: Domain) async throws {
    try await domain.directoryOwner.write(Array(Domain.secret.utf8), to: path, mode: 0o666)
    try await domain.rootOwner.setAttributes(path, AttributeChanges(owner: "/ann"))
  }

  private static func changing(
    in directory: String = Self.folder,
    making make: @escaping @Sendable (String, Domain) async throws -> Void = Self.makeFile,
    _ request: @escaping @Sendable (String, Visit) async throws -> any Message
  ) -> Attempt {
    { visit in
      let path = try await visit.subject(in: directory) { try await make($0, visit.domain) }
      let before = try await visit.domain.directoryOwner.stat(path)
      return try await visit.ask(try await request(path, visit))
        .changing { (try? await visit.domain.directoryOwner.stat(path)) != before }
    }
  }

  private static func makeFolder(_ path: String, _ domain: Domain) async throws {
    try await domain.directoryOwner.makeDirectory(path)
  }

  private static func makeShare(_ path: String, _ domain: Domain) async throws {
    try await Self.makeFolder(path, domain)
    try await domain.directoryOwner.share(path, with: ["/kim"])
  }

  static func transact(_ change: Blocktree_V1_Step.OneOf_Change) -> Attempt {
    changing { path, _ in Transactions.request(change, at: path, in: Self.folder) }
  }

  static let share: Attempt = changing(in: "/shop", making: makeFolder) { path, _ in
    Blocktree_V1_ChangeShareRequest.with { $0.path = path }
  }
  static let addMember: Attempt = changing(in: "/shop", making: makeShare) { path, _ in
    Blocktree_V1_ChangeShareRequest.with { ($0.path, $0.add) = (path, [.with { $0.person = "/ann" }]) }
  }
  static let write: Attempt = changing { path, _ in
    Blocktree_V1_WriteRequest.with { ($0.header.path, $0.header.writeMode, $0.data) = (path, .replace, Data([1])) }
  }
  static let remove: Attempt = changing { path, _ in Blocktree_V1_RemoveRequest.with { $0.path = path } }
  static let grant: Attempt = changing { path, _ in
    Blocktree_V1_GrantRequest.with { ($0.path, $0.principal, $0.permission) = (path, "/kim", 6) }
  }
  static let linkOutside: Attempt = changing { path, visit in
    Blocktree_V1_MakeLinkRequest.with { ($0.existing, $0.path) = (path, visit.domain.newName(in: "/drop")) }
  }
  static let commitContent: Attempt = changing { path, visit in
    let record = try await visit.record(
      of: path, content: { $0.modified = FileTime(sinceEpoch: $0.modified.sinceEpoch + 1) })
    return Blocktree_V1_CommitRequest.with { $0.records = [record] }
  }
  static let commitEnd: Attempt = changing(in: "/shop", making: makeShare) { path, visit in
    let record = try await visit.record(of: path, attributes: { $0.share = nil })
    return Blocktree_V1_CommitRequest.with { $0.records = [record] }
  }
}
