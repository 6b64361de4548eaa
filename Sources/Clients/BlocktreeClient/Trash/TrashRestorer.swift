// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Restores removed files, trees and versions. The methods throw ``TrashError`` or ``BlocktreeError``. A tree is
/// complete only if ``RestoreReport/failures`` is empty.
package struct TrashRestorer: Sendable {
  private let mover: TrashMover
  private let progress: @Sendable () -> Void
  private let listings: TrashListingCache?

  private var operations: any FileOperations { self.mover.operations }
  private var search: TrashSearch {
    var search: TrashSearch = TrashSearch(self.operations)
    search.cache = self.listings
    return search
  }

  /// - Parameters:
  ///   - copier: nil to refuse targets that a rename cannot reach.
  ///   - acceptsReaders: whether the keys of the target's directories may give more principals access.
  ///   - sharesSearch: whether consecutive calls of ``restore(_:id:to:since:)`` share the listings of trashes. The
  ///     caller must not change files in another way between these calls.
  ///   - progress: called for each restored part of a tree.
  package init(
    _ operations: any FileOperations, copier: (any TrashCopier)? = nil, acceptsReaders: Bool = false,
    sharesSearch: Bool = false, progress: @escaping @Sendable () -> Void = {}
  ) {
    self.mover = TrashMover(operations: operations, copier: copier, acceptsReaders: acceptsReaders)
    self.progress = progress
    self.listings = sharesSearch ? TrashListingCache() : nil
  }

  /// Restores the file or tree that was last removed from a path. If there is none, restores the last removal below an
  /// existing directory, or else the last version. Completes an interrupted restore first.
  ///
  /// - Parameters:
  ///   - id: chooses another item of the path, which may be a version.
  ///   - destination: the new path; nil for the original one.
  ///   - since: for a directory, restores all items below it from this time on, instead of the last removal.
  package func restore(
    _ text: String, id: String? = nil, to destination: String? = nil, since: Timestamp? = nil
  ) async throws -> RestoreReport {
    do {
      let report: RestoreReport = try await self.findAndRestore(text, id: id, to: destination, since: since)
      self.listings?.invalidate(after: report)
      return report
    } catch {
      self.listings?.invalidate(after: nil)
      throw error
    }
  }

  private func findAndRestore(
    _ text: String, id: String?, to destination: String?, since: Timestamp?
  ) async throws -> RestoreReport {
    let (path, target) = try (self.operations.parsedPath(text), self.operations.parsedPath(destination ?? text))
    let found = try await self.search.all(at: text)
    if let report = try await self.resume(path, at: target, among: found.files, since: since) { return report }
    // The last item may be in a directory that could not be read.
    if id == nil, let error = found.unreadable.values.first { throw error }
    let file = found.files.last { id == nil ? !$0.isVersion : $0.id == id }
    if id == nil, file == nil || target == path && (since != nil || file?.removedWith != nil),
      try await self.operations.statIfPresent(path, followsLink: true)?.type == .directory
    {
      return try await self.restoreTree(nil, from: path, to: target, since: since)
    }
    if let file { return try await self.restore(file, to: target.description, since: since) }
    // The file was replaced, or emptied and then deleted. The report says that this is a version.
    if id == nil, let version = found.files.last(where: { $0.pathOfFile == path }) ?? found.files.last {
      return try await self.restore(version, to: target.description)
    }
    if let directory = found.hiddenDirectory { throw TrashError.hidden(path, directory: directory) }
    if let error = found.unsearched.values.first { throw error }
    guard let id, !found.files.isEmpty else { throw TrashError.notInTrash(path) }
    throw TrashError.unknownID(path, id: id)
  }

  /// Restores an item to a free path. A directory comes back with the items of the same removal.
  package func restore(
    _ file: TrashedFile, to destination: String, since: Timestamp? = nil
  ) async throws -> RestoreReport {
    let target = try self.operations.parsedPath(destination)
    do {
      guard file.entry.type == .directory else { return try await self.restoreFile(file, to: target) }
      let marker = try await RestoreMarker.read(at: target, self.operations)
      return try await self.restoreTree(
        file, from: file.originalPath, to: target, since: since,
        resuming: marker?.source == file.entry.id ? marker : nil)
    } catch TrashError.parentMissing(let path) where path == file.originalPath {
      throw file.removedWith.map { TrashError.removedWithDirectory(path, directory: $0) } ?? .parentMissing(path)
    }
  }

  /// Restores the last removal below an existing directory, or completes an interrupted restore of the directory.
  package func restoreContents(of text: String) async throws -> RestoreReport {
    let path = try self.operations.parsedPath(text)
    if let report = try await self.resume(path, at: path, among: [], since: nil) { return report }
    return try await self.restoreTree(nil, from: path, to: path, since: nil)
  }

  /// Restores a file or version to its original path. A file that is there goes to the trash.
  package func restoreInPlace(_ file: TrashedFile) async throws -> RestoreReport {
    let path = file.originalPath
    guard let present = try await self.operations.statIfPresent(path) else {
      return try await self.restore(file, to: path.description)
    }
    let before = file.item.kind == .unknown ? present : try await self.infoOfFile(file)
    do {
      let info = try await self.operations.restoreVersion(file.currentPath.description, inPlaceOf: path.description)
      return Self.report(file, at: path, info, before: before)
    } catch let error as BlocktreeError where error.reason == .notFound {
      // Either the present file or the item has just gone.
      return try await self.restore(file, to: path.description)
    }
  }

  /// Whether a directory is the incomplete result of restoring a path.
  package func isUnfinished(_ directory: String, restoring path: String) async throws -> Bool {
    try await RestoreMarker.read(at: self.operations.parsedPath(directory), self.operations)?.originalPath
      == self.operations.parsedPath(path)
  }

  // MARK: Files

  private func restoreFile(_ file: TrashedFile, to target: TreePath) async throws -> RestoreReport {
    let before = try await self.infoOfFile(file)
    if let info = try await self.mover.rename(file.currentPath, to: target) {
      return Self.report(file, at: target, info, before: before)
    }
    let info = try await self.mover.moveByCopy(file.currentPath, to: target, rules: self.mover.rules(forCopyOf: file))
    var report = Self.report(file, at: target, info, before: before)
    report.isCopy = true
    return report
  }

  /// Describes the file of a version, and any other item itself.
  private func infoOfFile(_ file: TrashedFile) async throws -> FileInfo? {
    guard let path = file.pathOfFile else { return file.entry.info }
    // Only a note depends on this, and the versions of a damaged file must be restorable.
    return try? await self.operations.statIfVisible(path)
  }

  private static func report(
    _ file: TrashedFile, at path: TreePath, _ info: FileInfo, before: FileInfo?
  ) -> RestoreReport {
    var report = RestoreReport(path: path, info: info, file: file, removed: file.item.removed)
    report.compareAccess(with: before)
    if file.item.isChanged, file.removedWith == nil { report.changed = [path] }
    return report
  }

  // MARK: Trees

  /// Completes an interrupted restore; nil if the target is not the result of one.
  private func resume(
    _ path: TreePath, at target: TreePath, among files: [TrashedFile], since: Timestamp?
  ) async throws -> RestoreReport? {
    guard let marker = try await RestoreMarker.read(at: target, self.operations),
      marker.originalPath == path || target == path
    else { return nil }
    if let file = files.last(where: { $0.entry.id == marker.source }) {
      return try await self.restoreTree(file, from: path, to: target, since: since, resuming: marker)
    }
    for source in [target, path] {
      guard try await self.operations.statIfPresent(source, followsLink: true)?.id == marker.source else { continue }
      return try await self.restoreTree(nil, from: source, to: target, since: since, resuming: marker)
    }
    return nil
  }

  /// - Parameter directory: the removed top directory; nil if it exists at `path`.
  private func restoreTree(
    _ directory: TrashedFile?, from path: TreePath, to target: TreePath, since: Timestamp?,
    resuming marker: RestoreMarker? = nil
  ) async throws -> RestoreReport {
    let top = directory?.currentPath ?? path
    guard let info = try await self.operations.statIfPresent(top, followsLink: true) else {
      throw TrashError.gone(path)
    }
    let tree = RemovedTree(
      top: top, removed: directory?.item.removed, listings: try await self.search.walk(top, originally: path))
    let items: [TrashedFile]
    if let since {
      items = try tree.items(entersWholeDirectories: true) { $0 >= since }
    } else if let marker {
      items = try tree.items(entersWholeDirectories: true) { marker.times.contains($0) }
    } else {
      // A directory that went to the trash with its parent was not emptied name by name.
      items = directory?.removedWith == nil ? try tree.lastRemoval() : []
    }
    let times: [Timestamp] = items.map(\.item.removed) + [tree.removed, marker?.times.upperBound].compactMap { $0 }
    guard let first = times.min(), let last = times.max() else {
      let errors: [BlocktreeError] = tree.listings.values.compactMap(\.error)
      guard let error = tree.listings[top]?.error ?? errors.first(where: { LookupFailure($0) == .unknown }) else {
        guard since == nil, let file = tree.remaining(after: []).last else {
          let hasVersions: Bool = tree.listings.values.contains { $0.trash.contains(where: \.isVersion) }
          throw since == nil && !hasVersions
            ? TrashError.notInTrash(path) : TrashError.nothingRemoved(path, hasVersions: hasVersions)
        }
        throw TrashError.nameTaken(file.originalPath)
      }
      if error.reason == .permissionDenied { throw TrashError.hidden(path, directory: path) }
      throw error
    }
    // Repeating a finished restore must not bring back the removal before it.
    if directory == nil, since == nil, marker == nil, RestoreMarker.mayHaveEnded(in: info, after: last) {
      throw TrashError.onlyEarlierRemovals(path)
    }
    return try await TreeRestore(
      items, of: tree, report: RestoreReport(path: target, info: info, file: directory, removed: last),
      isResumed: marker != nil, mover: self.mover, progress: self.progress
    ).run(RestoreMarker(times: first...last, source: info.id, originalPath: marker?.originalPath ?? path))
  }
}
