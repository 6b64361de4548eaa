// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The folders that a person owns or shares. They may lie below directories that the person cannot list.
struct PersonalFolders: Sendable {
  struct Folder: Sendable {
    let path: WebPath
    let info: FileInfo
  }

  let own: [Folder]
  let shared: [Folder]
  /// Directories whose clusters did not answer, so that folders may be missing.
  let unreachable: [WebPath]

  static func find(_ client: Client) async throws -> PersonalFolders {
    async let search: (folders: [Folder], unreachable: [WebPath]) = self.ownFolders(client)
    let shares = try await client.shares()
    let shared: [Folder] = shares.folders.compactMap { folder in
      WebPath(directory: folder.path).map { Folder(path: $0, info: folder.info) }
    }
    let (own, unreachable): ([Folder], [WebPath]) = try await search
    // An automatic share is a private folder. Inside another one, it needs no entry of its own.
    let caller: WebPath? = client.profile.person.flatMap(WebPath.init(tree:))
    func isPrivate(_ folder: Folder) -> Bool {
      folder.info.share.map { $0.isAutomatic && WebPath(tree: $0.manager) == caller } ?? false
    }
    let automatic: [Folder] = shared.filter { folder in
      isPrivate(folder) && !own.contains { folder.path.isAtOrBelow($0.path) }
    }
    return PersonalFolders(
      own: own + automatic, shared: shared.filter { !isPrivate($0) },
      unreachable: unreachable + shares.unreachable.compactMap(WebPath.init(directory:)))
  }

  /// The folders below a directory that the person could not open.
  ///
  /// - Throws: `error`, unless it is a missing permission and such folders exist.
  static func find(below directory: WebPath, after error: any Error, _ client: Client) async throws -> PersonalFolders {
    guard (error as? BlocktreeError)?.reason == .permissionDenied, let all = try? await self.find(client) else {
      throw error
    }
    func isBelow(_ folder: Folder) -> Bool { folder.path != directory && folder.path.isAtOrBelow(directory) }
    let found = PersonalFolders(
      own: all.own.filter(isBelow), shared: all.shared.filter(isBelow),
      unreachable: all.unreachable.filter { $0.isAtOrBelow(directory) || directory.isAtOrBelow($0) })
    if found.own.isEmpty, found.shared.isEmpty { throw error }
    return found
  }

  /// Looks at the folder that an invitation creates, and at the first page of the directories that usually hold homes.
  private static func ownFolders(_ client: Client) async throws -> (folders: [Folder], unreachable: [WebPath]) {
    guard let person = client.profile.person.flatMap(WebPath.init(tree:)) else { return ([], []) }
    var found: [WebPath: FileInfo] = [:]
    var unreachable: [WebPath] = []
    for directory in Set([WebPath.root, WebPath(names: ["home"]), person.parent ?? .root]) {
      let page = try await self.ifVisible { try await client.listPage(directory.text, includesInfo: true) }
      for entry in page?.entries ?? [] where entry.type == .directory {
        let path: WebPath = directory.appending(entry.name, meansDirectory: true)
        switch entry.listedInfo {
        case .known(let info): found[path] = info
        case .withheld: break
        case .damaged, .unavailable: unreachable.append(path)
        }
      }
    }
    if let path = WebPath(directory: person.text + "-private"), found[path] == nil {
      found[path] = try await self.ifVisible { try await client.stat(path.text, followsLink: false) }
    }
    let folders: [Folder] = found.map { Folder(path: $0.key, info: $0.value) }
      .filter { $0.info.type == .directory && $0.info.share == nil && WebPath(tree: $0.info.owner) == person }
      .sorted { $0.path.text < $1.path.text }
    return (folders, unreachable)
  }

  private static func ifVisible<Value>(_ read: () async throws -> Value) async throws -> Value? {
    do {
      return try await read()
    } catch let error as BlocktreeError where [.notFound, .notDirectory, .permissionDenied].contains(error.reason) {
      return nil
    }
  }
}

extension WebPath {
  /// Parses the path of a directory in the tree; nil if it is invalid.
  init?(directory text: String) {
    guard let path = WebPath(tree: text) else { return nil }
    self.init(names: path.names, meansDirectory: true)
  }
}
