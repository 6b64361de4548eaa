// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Stores one deferred file. If another client has taken its name, the file gets another one.
struct DeferredFileWriter: Sendable {
  struct Outcome: Sendable {
    /// The id in the domain; nil if the file was not stored.
    var id: FileID?
    /// The `ctime` in the domain; nil if the file was not stored.
    var changed: Timestamp?
    /// Nil if the file was closed before, or could not be opened.
    var opening: (any DomainFile)?
    /// The error for programs, and its consequence for the log.
    var failure: (error: any Error, effect: String)?
    var hasName: Bool = true
  }

  let tree: any PreparedFileTree
  let outageRetry: OutageRetry
  let path: PathAndFileID
  let content: DeferredContent
  /// Whether a program has the file open.
  let isOpen: Bool

  func store() async -> Outcome {
    var (outcome, path) = (Outcome(), self.path)
    var info: FileInfo
    do {
      do { info = try await self.create(at: path) } catch let error as BlocktreeError
        where error.reason == .alreadyExists || error.reason == .isDirectory
      {
        if let shared = await self.shareEmptyFile() { return shared }
        path = try self.conflictPath()
        info = try await self.create(at: path)
        outcome.hasName = false
        outcome.failure = (error, "another client has created \(self.path), so this mount's file is stored as \(path)")
      }
    } catch {
      return Outcome(failure: (error, "data written to \(self.path) is lost"), hasName: false)
    }
    (outcome.id, outcome.changed) = (info.id, info.changed)
    let stored = PathAndFileID(path.path, .init(info.id), isLost: path.hasStalePath)
    if self.isOpen { outcome.opening = try? await self.tree.open(stored, writes: true, creation: nil) }
    let wanted: PreparedFile = self.content.prepared
    let missing = AttributeChanges(
      mode: wanted.mode == info.mode ? nil : wanted.mode, group: wanted.group == info.group ? nil : wanted.group,
      accessed: wanted.accessed == info.accessed ? nil : wanted.accessed)
    if missing == AttributeChanges() || info.linkCount == 0 { return outcome }
    do { outcome.changed = try await self.tree.setAttributes(stored, missing).changed } catch {
      outcome.failure = outcome.failure ?? (error, "attributes of \(path) are lost")
    }
    return outcome
  }

  private func create(at path: PathAndFileID) async throws -> FileInfo {
    var file: PreparedFile = self.content.prepared
    // The creator may use the file regardless of its mode, so the final mode follows the opening.
    if self.isOpen { file.mode = FileMode(rawValue: file.mode.rawValue | 0o600) }
    let wanted: FileInfo = self.content.info
    return try await self.outageRetry.run { isRetry in
      do {
        return try await self.tree.create(
          file, at: path, bytes: self.content.bytes, modified: wanted.modified, unix: wanted.unix)
      } catch let error as BlocktreeError where isRetry && error.reason == .alreadyExists {
        // Only the answer to an earlier attempt may have been lost.
        let found: FileInfo = try await self.tree.describe(path)
        guard found.type == .file, found.size == wanted.size, found.modified == wanted.modified,
          try await self.hasContent(at: path)
        else { throw error }
        return found
      }
    }
  }

  private func hasContent(at path: PathAndFileID) async throws -> Bool {
    do {
      return try await self.tree.read(path, count: DeferredContent.byteCountMax).bytes == self.content.bytes
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      return false
    }
  }

  /// Uses the other client's file if both are empty, and the program accepts an existing one: programs that create the
  /// same file to lock it must get one file.
  private func shareEmptyFile() async -> Outcome? {
    guard !self.content.isExclusive, self.content.bytes.isEmpty, let other = try? await self.tree.describe(self.path),
      other.type == .file, other.size == 0, other.mode == self.content.info.mode
    else { return nil }
    let path = PathAndFileID(self.path.path, .init(other.id))
    guard self.isOpen else { return Outcome(id: other.id) }
    return (try? await self.tree.open(path, writes: true, creation: nil)).map { Outcome(id: other.id, opening: $0) }
  }

  private func conflictPath() throws -> PathAndFileID {
    let suffix: String = ".conflict-\(self.content.info.id.inode)"
    var stem: String = self.path.path.last?.description ?? ""
    while stem.utf8.count + suffix.utf8.count > PathComponent.byteCountMax { stem.removeLast() }
    let name = try PathComponent(stem + suffix)
    return PathAndFileID(
      try (self.path.path.parent ?? .root).appending(name), self.path.knownFile.map { .init($0.file, name: name) })
  }
}
