// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
package import Trust

/// Makes, lists, withdraws and opens links for outsiders. `web_link.proto` has the rules and errors.
package struct WebLinks: Sendable {
  private let core: Filesystem
  /// Keeps concurrent calls from exceeding the limits together.
  private let additions: BatchingQueue<Never, Never> = BatchingQueue(batchCountMax: 1)

  private static let countMax: Int = 2_048
  private static let countPerPersonMax: Int = 256
  private static let pathByteCountMax: Int = 1_024
  private static let lifetimeSecondsMax: UInt32 = 3_650 * 86_400
  private static let idLength: Int = 12

  package init(_ core: Filesystem) { self.core = core }

  package func make(
    _ request: Blocktree_V1_MakeWebLinkRequest, by caller: VerifiedCredential
  ) async throws(FilesystemError) -> Blocktree_V1_WebLink {
    let (path, id) = (try TreePath(request: request.path), try Self.id(of: request.tokenDigest))
    guard path.bytes.count <= Self.pathByteCountMax else {
      throw .tooLarge("path", limit: Self.pathByteCountMax, found: path.bytes.count)
    }
    guard [0, Digest32.byteCount].contains(request.passwordHash.count) else { throw .invalid(field: "password_hash") }
    guard (1...Self.lifetimeSecondsMax).contains(request.lifetimeSeconds) else {
      throw .invalid(field: "lifetime_seconds")
    }
    let store = try await WebLinkStore(self.core)
    let target = await WebLinkTarget(path, in: self.core)
    let file: InodeRecord = try target.readableFile(for: caller.actingPath)
    var stored = Blocktree_V1_StoredWebLink()
    stored.link.id = id
    stored.link.path = path.description
    stored.link.isDirectory = file.attributes.part.type == .directory
    stored.link.maker = caller.actingPath.description
    stored.link.createdNs = self.core.now()
    stored.link.expiresNs = stored.link.createdNs + Int64(request.lifetimeSeconds) * 1_000_000_000
    stored.link.hasPassword_p = !request.passwordHash.isEmpty
    stored.tokenDigest = request.tokenDigest
    stored.passwordHash = request.passwordHash
    stored.credential = caller.path.description
    stored.keyID = Data(caller.keyID.bytes)
    stored.folderID = Data(target.folderID(depth: path.depth, isDirectory: stored.link.isDirectory) ?? [])
    stored.lineage = stored.link.isDirectory ? 0 : Lineage(of: file).rawValue
    stored.lastRemovalNs = target.lastRemoval(depth: path.depth)
    guard try await self.hasCredential(stored, store) else { throw .permissionDenied }
    var link: Blocktree_V1_WebLink = try await self.additions.runExclusively { () async throws(FilesystemError) in
      try await self.add(stored)
    }
    (link.isUsable, link.mayWithdraw) = (true, true)
    return link
  }

  /// Deletes the links that have ended, and stores a new one.
  private func add(_ new: Blocktree_V1_StoredWebLink) async throws(FilesystemError) -> Blocktree_V1_WebLink {
    let store = try await WebLinkStore(self.core)
    var (own, used): (Int, Int) = (0, 0)
    for stored in try await store.links() {
      if (try? await self.isAlive(stored, store)) == false {
        try await store.remove(stored.link.id)
      } else if stored.link.id == new.link.id {
        guard stored.tokenDigest == new.tokenDigest, stored.keyID == new.keyID, stored.link.path == new.link.path,
          stored.passwordHash == new.passwordHash
        else { throw .alreadyExists }
        return stored.link
      } else {
        used += 1
        if stored.link.maker == new.link.maker { own += 1 }
      }
    }
    guard own < Self.countPerPersonMax, FairShare(limit: Self.countMax).allows(own: own, used: used) else {
      throw .limitReached("links for outsiders")
    }
    try await store.add(new)
    return new.link
  }

  package func list(
    around path: TreePath, for caller: VerifiedCredential
  ) async throws(FilesystemError) -> [Blocktree_V1_WebLink] {
    let store = try await WebLinkStore(self.core)
    let person: TreePath = caller.actingPath
    var targets: [TreePath: WebLinkTarget] = [:]
    func target(at path: TreePath) async -> WebLinkTarget {
      if let known = targets[path] { return known }
      let found = await WebLinkTarget(path, in: self.core)
      targets[path] = found
      return found
    }
    var links: [Blocktree_V1_WebLink] = []
    for stored in try await store.links() {
      let linked = try TreePath(request: stored.link.path)
      guard linked.isAncestor(of: path) || path.isSameOrAncestor(of: linked),
        (try? await self.isAlive(stored, store)) != false
      else { continue }
      var link: Blocktree_V1_WebLink = stored.link
      let top: WebLinkTarget = await target(at: linked)
      var opened: WebLinkTarget = await target(at: linked.isAncestor(of: path) ? path : linked)
      // The answer must not depend on files that the caller cannot see.
      if !opened.isManaged(by: person), (try? opened.readableFile(for: person)) == nil { opened = top }
      link.mayWithdraw = try await self.mayWithdraw(link, to: top, caller)
      guard link.mayWithdraw || opened.isManaged(by: person) || opened.permits([.read, .write], person) else {
        continue
      }
      // In doubt, a link counts as open.
      link.isUsable = [top, opened].allSatisfy { $0.outage != nil || Self.file(at: $0, through: stored) != nil }
      links.append(link)
    }
    return links
  }

  package func withdraw(_ id: String, by caller: VerifiedCredential) async throws(FilesystemError) {
    guard id.utf8.count == Self.idLength else { throw .invalid(field: "id") }
    let store = try await WebLinkStore(self.core)
    guard let link = try await store.link(id)?.link else { return }
    // The maker need not wait for the target's cluster.
    if !Self.isMaker(caller, of: link) {
      let target = await WebLinkTarget(try TreePath(request: link.path), in: self.core)
      guard try await self.mayWithdraw(link, to: target, caller) else { throw .permissionDenied }
    }
    try await store.remove(id)
  }

  package func open(
    _ request: Blocktree_V1_OpenWebLinkRequest, for caller: VerifiedCredential
  ) async throws(FilesystemError) -> Blocktree_V1_OpenWebLinkResponse {
    let (id, inner) = (try Self.id(of: request.tokenDigest), try TreePath(request: request.innerPath))
    let store = try await WebLinkStore(self.core)
    guard let stored = try await store.link(id), stored.tokenDigest == request.tokenDigest,
      Self.isMaker(caller, of: stored.link), try await self.isAlive(stored, store),
      let path = try? TreePath(TreePath(parsing: stored.link.path).components + inner.components)
    else { throw .notFound }
    let target = await WebLinkTarget(path, in: self.core)
    if let outage = target.outage { throw outage }
    guard let file = Self.file(at: target, through: stored) else { throw .notFound }
    return .with {
      $0.link = stored.link
      ($0.link.isUsable, $0.link.mayWithdraw) = (true, true)
      $0.passwordHash = stored.passwordHash
      $0.fileID = file.message
    }
  }

  // MARK: Rules

  private static func id(of tokenDigest: Data) throws(FilesystemError) -> String {
    guard let digest = Digest32(bytes: tokenDigest) else { throw .invalid(field: "token_digest") }
    return String(digest.description.prefix(Self.idLength))
  }

  /// The file at or below a link's path, if the link opens it.
  private static func file(at target: WebLinkTarget, through stored: Blocktree_V1_StoredWebLink) -> FileID? {
    guard let path = try? TreePath(parsing: stored.link.path), let maker = try? TreePath(parsing: stored.link.maker),
      target.folderID(depth: path.depth, isDirectory: stored.link.isDirectory) == Array(stored.folderID),
      target.lastRemoval(depth: path.depth) <= max(stored.link.createdNs, stored.lastRemovalNs),
      !target.entersShare(below: path.depth), let file = try? target.readableFile(for: maker),
      stored.link.isDirectory || Lineage(of: file).continues(stored.lineage, at: stored.link.createdNs)
    else { return nil }
    return file.fileID
  }

  private static func isMaker(_ caller: VerifiedCredential, of link: Blocktree_V1_WebLink) -> Bool {
    link.maker.utf8.elementsEqual(caller.actingPath.bytes)
  }

  private func mayWithdraw(
    _ link: Blocktree_V1_WebLink, to target: WebLinkTarget, _ caller: VerifiedCredential
  ) async throws(FilesystemError) -> Bool {
    if Self.isMaker(caller, of: link) || target.isManaged(by: caller.actingPath) { return true }
    return try await self.core.ownsRootDirectory(caller.identity)
  }

  private func isAlive(_ stored: Blocktree_V1_StoredWebLink, _ store: WebLinkStore) async throws(FilesystemError)
    -> Bool
  {
    guard self.core.now() < stored.link.expiresNs else { return false }
    return try await self.hasCredential(stored, store)
  }

  /// Whether the credential that made a link is still in the tree, with the same key.
  private func hasCredential(
    _ stored: Blocktree_V1_StoredWebLink, _ store: WebLinkStore
  ) async throws(FilesystemError) -> Bool {
    let path = try TreePath(request: stored.credential)
    var credential: CredentialFile? = store.member.credentials.entry(path)?.credential
    if !store.member.roles.isAuthoritativeForCredential(path) {
      let target = await WebLinkTarget(path, in: self.core)
      if let outage = target.outage { throw outage }
      credential = target.file.flatMap { try? CredentialFile(bytes: $0.credential) }
    }
    return credential?.claims.keyID.bytes == Array(stored.keyID)
  }
}
