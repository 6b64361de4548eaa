// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Synchronization

/// Files that WebDAV clients have recently renamed or removed with MOVE or DELETE.
final class DAVFormerFiles: Sendable {
  private let files = Mutex(ReplacedFileCandidates<WebPath>())

  func add(_ info: FileInfo, at path: WebPath) { self.files.withLock { $0.add(info, at: path, now: .now) } }

  /// Call this when another file gets the name.
  func takeFormerFile(_ path: WebPath) -> FileInfo? { self.files.withLock { $0.take(path, now: .now) } }
}

// Clients save a file by moving the new version onto it, or after renaming or removing the old version. They set no
// modes. In each case, the new version takes over the mode, group and access list of the old one.
extension DAVSite {
  /// The version whose access rules a file or directory inherits at its destination: the one that it replaces, or a
  /// former one with that name. Nil for files that replace files, because the rename handles them.
  ///
  /// - Parameter present: the file or directory at the destination.
  func takeFormerVersion(of info: FileInfo, at destination: WebPath, _ present: FileInfo?) -> FileInfo? {
    if present != nil, info.type != .directory { return nil }
    let former = present ?? self.site.formerFiles.takeFormerFile(destination)
    return former?.type == info.type ? former : nil
  }

  /// Call this before a move, or after a copy, so that the new version is never more open than the former one.
  func inheritAccess(of former: FileInfo, _ path: WebPath, _ info: FileInfo) async throws {
    guard let changes = info.changesFromReplacedFile(replacing: former) else { return }
    do {
      try await self.client.setAttributes(path.text, changes, followsLink: false)
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      // A file of another principal keeps its own access rules.
    }
  }

  /// Gives a file or directory its own access rules again after a failed move, as far as possible.
  func restoreAccess(_ path: WebPath, _ info: FileInfo) async {
    let changes = AttributeChanges(mode: info.mode, group: info.group, access: info.access)
    _ = try? await self.client.setAttributes(path.text, changes, followsLink: false)
  }

  private static let temporarySuffixes = [".tmp", ".temp", ".part", ".partial", ".new", ".bak", ".swp", "~", "#"]

  /// The file that a client is about to replace, if the path is that of a temporary file, such as `keys.kdbx.tmp`. Nil
  /// for other paths, and if everyone may read the file. The temporary file must be protected in the same way from the
  /// beginning.
  private func nonPublicOriginal(of temporaryPath: WebPath) async -> FileInfo? {
    guard let name = temporaryPath.name, let parent = temporaryPath.parent,
      let suffix = Self.temporarySuffixes.first(where: { name.hasSuffix($0) })
    else { return nil }
    let stem = name.dropLast(suffix.count)
    for original in [stem, stem.drop { ".~#".contains($0) }] where !original.isEmpty {
      let place = parent.appending(String(original))
      if let info = try? await self.client.stat(place.text, followsLink: false), info.type == .file,
        info.initialCopyMode.rawValue & 0o004 == 0
      {
        return info
      }
    }
    return nil
  }

  /// Makes a new file with the access rules of a former file of that name, or of the file that it will replace.
  ///
  /// - Parameter make: makes the file with the given mode, which permits no more than these rules.
  func makeInheritingAccess(_ path: WebPath, _ make: (FileMode) async throws -> FileInfo) async throws -> FileInfo {
    var former = self.site.formerFiles.takeFormerFile(path)
    if former == nil { former = await self.nonPublicOriginal(of: path) }
    guard var former else { return try await make(0o644) }
    let info: FileInfo
    do {
      info = try await make(former.initialCopyMode)
    } catch {
      // The client may try again.
      self.site.formerFiles.add(former, at: path)
      throw error
    }
    former.access = former.accessList(inheritedBy: info)
    var kept = CopiedAttributes(former)
    (kept.modified, kept.unix) = (info.modified, nil)
    if !info.owner.utf8.elementsEqual(former.owner.utf8) { kept.mode = kept.mode.withoutEffectiveSetID }
    // Keep the file writable: a client locks a new file first, and then writes it.
    kept.mode = FileMode(rawValue: kept.mode.rawValue | 0o200)
    return kept.areMissing(from: info) ? try await self.client.setAttributes(path.text, kept.changes) : info
  }
}
