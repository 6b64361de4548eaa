// SPDX-License-Identifier: Apache-2.0

private import Trust

/// Gives a file that is copied to the domain the mode of the local file.
///
/// The domain does not know the file's local group, so the copy gets the group of its directory. If that is `/`, which
/// contains every principal, and the mode gives the group more than others, the copy then gets a group without members.
/// Until then, its group has no more permissions than others; see ``FileInfo/changes(toMode:)``.
package struct UploadedMode: Sendable {
  private let localMode: FileMode
  /// The mode for creating a new file.
  package let initialMode: FileMode
  private let setsModeAfterWrite: Bool
  /// An existing file that lost permissions, before and after that.
  private var restrictedFile: (former: FileInfo, closed: FileInfo)?

  /// Removes permissions of an existing file that would make the new content readable too early.
  ///
  /// - Parameters:
  ///   - mode: the mode of the local file.
  ///   - isKept: whether an existing file gets this mode, too.
  ///   - directory: the directory of the file, if the same command has just created it.
  package init(
    _ mode: FileMode, isKept: Bool, at path: String, followsLink: Bool, in directory: FileInfo? = nil,
    _ operations: some FileOperations
  ) async throws {
    self.localMode = mode
    let isForGroup = mode != mode.withoutGroupOnlyPermissions
    guard isForGroup || isKept && mode.rawValue & 0o004 == 0, directory == nil || directory?.group == "/" else {
      (self.initialMode, self.setsModeAfterWrite) = (mode, isKept)
      return
    }
    self.initialMode = mode.withoutGroupOnlyPermissions
    var found = ExistingFile.nothing
    if directory == nil { found = try await Self.findExistingFile(path, followsLink: followsLink, operations) }
    guard case .file(let present) = found else {
      self.setsModeAfterWrite = isKept || found == .nothing
      return
    }
    self.setsModeAfterWrite = isKept
    let closed = FileMode(rawValue: present.mode.rawValue & (mode.rawValue | ~0o044))
    guard isKept, closed != present.mode else { return }
    let info = try await operations.setAttributes(
      path, AttributeChanges(mode: closed, group: present.changes(toMode: mode).group), followsLink: followsLink)
    self.restrictedFile = (present, info)
  }

  /// Gives an existing file back the permissions that `init` removed, unless they were changed meanwhile. Ignores
  /// errors. Call this if the upload has failed.
  package func restoreFormerPermissions(at path: String, _ operations: some FileOperations) async {
    guard let (former, closed) = self.restrictedFile, let path = try? TreePath(parsing: operations.treePath(path))
    else {
      return
    }
    // The path may lead to the new file by now.
    let place = PathAndFileID(path, .init(former.id), isLost: true)
    let changes = AttributeChanges(mode: former.mode, group: former.group == closed.group ? nil : former.group)
    // The upload may have failed because this task was cancelled.
    await Task {
      let file = operations.at(place)
      guard let present = try? await file.stat(place.description), present.mode == closed.mode,
        present.group == closed.group
      else { return }
      _ = try? await file.setAttributes(place.description, changes)
    }.value
  }

  /// Sets the rest of the mode after the upload.
  ///
  /// - Parameters:
  ///   - written: the uploaded file.
  ///   - modified: the modification time that the file was given; nil for none.
  package func complete(
    _ written: FileInfo, at path: String, modified: Timestamp?, _ operations: some FileOperations
  ) async throws -> FileInfo {
    // The replaced file may have other names, which keep its content.
    if let former = self.restrictedFile?.former, former.linkCount > 1 {
      await self.restoreFormerPermissions(at: path, operations)
    }
    guard self.setsModeAfterWrite else { return written }
    var missing = written.changes(toMode: self.localMode)
    if missing.mode == written.mode, missing.group == nil { return written }
    missing.modified = modified
    // Name the file by its id: another client may have replaced it meanwhile.
    let place = PathAndFileID(try TreePath(parsing: operations.treePath(path)), .init(written.id))
    do {
      return try await operations.at(place).setAttributes(place.description, missing)
    } catch let error as BlocktreeError where error.reason == .notFound {
      // The process does not find the file by its id either if the path is a link to another cluster.
      guard (try? await operations.stat(path))?.id == written.id else { return written }
      return try await operations.setAttributes(path, missing)
    }
  }

  private enum ExistingFile: Equatable {
    case file(FileInfo)
    /// No file, or a link that will be replaced.
    case nothing
    /// The caller may not see the file, but may still be able to write it.
    case unseen
  }

  private static func findExistingFile(
    _ path: String, followsLink: Bool, _ operations: some FileOperations
  ) async throws -> ExistingFile {
    do {
      let info = try await operations.stat(path, followsLink: followsLink)
      return info.type == .file ? .file(info) : .nothing
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      return .unseen
    } catch let error as BlocktreeError where [.notFound, .notDirectory].contains(error.reason) {
      // If the path is invalid, the write will report it.
      return .nothing
    }
  }
}
