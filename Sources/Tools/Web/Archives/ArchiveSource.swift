// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The files that a person, or the visitor of a link, can select and download.
struct ArchiveSource: Sendable {
  let client: Client
  let audience: Audience
  /// For the visitor of a link: finds a file within the link, which opens no symbolic links and credentials.
  var findInLink: (@Sendable (WebPath) async throws -> PathAndFileID)?

  func stat(_ path: WebPath) async throws -> FileInfo {
    try await self.withLinkedFile(at: path) { linked in
      guard let linked else { return try await self.client.stat(path.text, followsLink: false) }
      return try await self.client.at(linked).stat(path.text, followsLink: false)
    }
  }

  /// - Parameter body: must not throw a `BlocktreeError`, because the read may then begin again.
  func read<Value: Sendable>(
    _ path: WebPath, _ body: @Sendable @escaping (FileReader) async throws -> Value
  ) async throws -> Value {
    try await self.withLinkedFile(at: path) {
      try await FileSource(client: self.client, path: path.text, linkedID: $0?.knownFile?.file).read(body)
    }
  }

  /// - Parameter body: gets nil if the reader is not the visitor of a link.
  private func withLinkedFile<Value>(at path: WebPath, _ body: (PathAndFileID?) async throws -> Value) async throws
    -> Value
  {
    guard let find = self.findInLink else { return try await body(nil) }
    return try await FileSource.followingReplacements(of: find(path), find: { try await find(path) }, body)
  }

  func list(_ path: WebPath, includesInfo: Bool) async throws -> DirectoryPage {
    guard let linked = try await self.findInLink?(path) else {
      var all: DirectoryPage = try await self.client.listAll(path.text, includesInfo: includesInfo)
      all.entries.removeAll { !self.audience.lists($0.type) }
      return all
    }
    let all: DirectoryPage = try await self.client.at(linked).listAll(path.text, includesInfo: includesInfo)
    return DirectoryPage(entries: all.entries.filter(\.isOpenedByLinks))
  }

  /// Whether a read has failed only because the reader may not get the file. False if the file may have vanished.
  func withholds(_ path: WebPath, after error: BlocktreeError) async -> Bool {
    let failure: LookupFailure = LookupFailure(error)
    // Below a private directory, the files of a renamed folder are reported as forbidden, not as missing.
    guard failure != .unknown, (try? await self.stat(path.parent ?? .root)) != nil else { return false }
    if failure == .closed { return true }
    // A link reports the files that it excludes as missing. The parent is open, so the visitor can list this name.
    guard let find = self.findInLink else { return false }
    do {
      let type: FileType = try await self.client.stat(path.text, followsLink: false).type
      guard type == .file || type == .directory else { return false }
      return (try? await find(path)) == nil
    } catch {
      return LookupFailure(error) == .closed
    }
  }

  /// The entries of a folder; fails if some may be missing.
  func allEntries(of folder: WebPath) async throws -> [DirectoryEntry] {
    if try await self.stat(folder).isStale { throw BlocktreeError.staleListing }
    return try await self.list(folder, includesInfo: false).entries
  }
}
