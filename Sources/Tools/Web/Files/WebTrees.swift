// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trust
internal import Trees
internal import BlocktreeClient

/// Moves, copies and removes trees for the page and for WebDAV.
struct WebTrees: Sendable {
  let client: Client
  let note: @Sendable (String) -> Void

  var trashCopier: CrossClusterRestore { CrossClusterRestore(client: self.client, note: self.note) }

  @discardableResult
  func move(_ path: String, to newPath: String, replaces: Bool) async throws -> FileInfo {
    try await self.mover(replaces).run(RemotePath(text: path), to: RemotePath(text: newPath), acceptsReaders: false)
      .info
  }

  /// Copies as much as possible. Throws the first failure, and adds the further ones to `progress`.
  func copy(_ path: String, to newPath: String, replaces: Bool, progress: Jobs.Progress? = nil) async throws {
    let first: Mutex<(any Error)?> = Mutex(nil)
    var copy: TreeCopy = TreeCopy(self.client) { event in
      switch event {
      case .transferred(let byteCount): progress?.add(byteCount: byteCount)
      case .copied: progress?.add()
      case .failed(let error): first.withLock { if $0 == nil { $0 = error } else { progress?.add(failure: error) } }
      }
    }
    copy.replacesFiles = replaces
    try await copy.run([(RemotePath(text: path), RemotePath(text: newPath))])
    if let error = first.withLock({ $0 }) { throw error }
  }

  /// WebDAV clients save a file by renaming a new one to the old name, and set no modes. So the new file inherits the
  /// access rules of the old one.
  private func mover(_ replaces: Bool) -> CrossClusterMove {
    CrossClusterMove(client: self.client, replaces: replaces, inheriting: .all, note: self.note)
  }

  /// Removes a folder that has at most symbolic links, which listings can leave out. Never removes a concurrent upload.
  func discardEmptyFolder(_ path: WebPath, progress: Jobs.Progress?) async throws {
    var links: [(RemotePath, FileInfo)] = []
    let folder: RemotePath = RemotePath(text: path.text)
    for try await entry in self.client.list(path.text, includesInfo: true) {
      guard entry.type == .symbolicLink, let info = entry.info else { throw ChangeError.hasNewFiles }
      links.append((folder.appending(entry.name), info))
    }
    for (link, info) in links {
      try await self.discard(link, ifStill: info)
      progress?.add()
    }
    do {
      try await self.client.discard(folder.text, .directory)
    } catch let error as BlocktreeError where error.reason == .notEmpty {
      throw ChangeError.hasNewFiles
    }
  }

  /// Moves a file to the trash. Fails with `fileChanged` unless it is still as described.
  func discard(_ path: RemotePath, ifStill info: FileInfo) async throws {
    try await self.client.remove(
      path.text, ifStill: info.id, version: info.version, token: info.contentToken, toTrash: true)
  }

  /// Removes as much as possible, and returns the first failure. Adds the further ones to `progress`.
  func remove(_ path: WebPath, isPermanent: Bool, progress: Jobs.Progress? = nil) async -> PathFailure? {
    let first = Mutex<PathFailure?>(nil)
    let removal = TreeRemoval(self.client, isPermanent: isPermanent, removesLostNames: false, taskCountMax: 16) {
      step in
      do {
        if !isPermanent {
          try await self.client.discard(step.path.text, step.kind, withContents: step.withContents)
        } else if try await self.client.removeWithVersions(step.path.text, step.kind) != nil {
          throw CommandFailure(TreeRemoval.keptDirectoryText)
        }
      } catch let error as BlocktreeError where error.reason == .notFound {
        // Another client has removed it.
      }
      progress?.add()
      return nil
    } report: { failure in
      first.withLock { if $0 == nil { $0 = failure } else { progress?.add(failure: failure) } }
    }
    do { if case .removed = try await removal.run(RemotePath(text: path.text), directories: .all) { return nil } } catch
    {
      let place: String = (error as? TreeRemoval.DelegatedDirectory)?.path.text ?? path.text
      return error as? PathFailure ?? PathFailure(path: place, error: error)
    }
    return first.withLock { $0 }
  }
}
