// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// A directory at or below a shared folder, with a caller's access to the files in it.
struct DirectoryInShare: Sendable {
  let location: ShareLocation
  let access: PathAccess

  /// Nil outside shared folders.
  init?(_ location: ShareLocation?, _ access: PathAccess) {
    guard let location, access.share != nil else { return nil }
    self.location = location
    self.access = access
  }
}

/// A caller's lasting use of a file: an opening, or a long read.
struct FileUse: Sendable {
  let fileID: FileID
  let caller: CallerIdentity
  /// The path where the file was last found.
  let path: TreePath
  /// Where the file was last found, if it was in a share.
  let shareLocation: ShareLocation?
  /// When the permissions were last checked, in nanoseconds since 1970 UTC. A share since then voids them. The default
  /// is for reads of one version, which see no later content.
  var checkedAt: Int64 = .max
}

/// Finds the present permissions for files in use that are in a share, or have been in one. Such files do not keep
/// the permissions from when they were opened.
///
/// A review follows the parents in the records, so renames do not matter. It caches directories: use each value for one
/// round of checks.
struct ShareReview: Sendable {
  struct Verdict: Sendable {
    /// The caller's permissions by all names of the file, limited to reading and writing.
    var permitted: Permission = []
    /// Nil if the file is no longer in a share.
    var directory: DirectoryInShare?
  }

  private let core: Filesystem
  private var directories: [FileID: InodeRecord] = [:]

  init(_ core: Filesystem) { self.core = core }

  /// - Parameter lastInfo: describes the file if it was deleted.
  /// - Returns: nil if no share concerns the file, unless `evenIfUnshared` is set.
  /// - Throws: `notFound` if the file was deleted, or its directories changed during the review.
  mutating func verdict(
    on use: FileUse, lastInfo: FileInfo? = nil, evenIfUnshared: Bool = false
  ) async throws(FilesystemError) -> Verdict? {
    let record: InodeRecord? = try await self.record(use.fileID)
    guard let file = record.map({ FileInfo($0) }) ?? lastInfo else { throw .notFound }
    var parents: [FileID] = record?.links.part.parents ?? []
    var wasShared: Bool = use.shareLocation != nil || (record?.links.part.lastShared ?? 0) >= use.checkedAt
    if parents.isEmpty {
      guard let former = try await self.formerDirectory(of: use, record?.links.part.pending, wasShared: wasShared)
      else { return Verdict() }
      parents = [former]
    }
    var verdict = Verdict()
    for parent in parents {
      guard let records = try await self.way(to: parent) else { continue }
      if records.contains(where: { $0.links.part.lastShared >= use.checkedAt }) { wasShared = true }
      let way: [AttributesPart] = records.map(\.attributes.part)
      var (access, hasKey): (PathAccess, Bool) = (.start, false)
      for directory in way {
        hasKey = hasKey && !directory.isCutOff || access.holdsKey(of: directory, use.caller)
        access = await StandIn(self.core, for: use.caller).applied(to: access, meeting: directory.share)
        access = access.entering(directory, for: use.caller)
      }
      if hasKey || access.holdsKey(of: file, use.caller) { verdict.permitted.insert(.read) }
      for wanted in [Permission.read, .write] where access.permits(wanted, by: file, for: use.caller) {
        verdict.permitted.insert(wanted)
      }
      if verdict.directory?.access.isShareWriter(of: file, use.caller) != true {
        let folder: AttributesPart? = way.last { $0.share != nil || $0.fileID == self.core.home.fileID }
        let location: ShareLocation? = folder.map { ShareLocation(directory: parent, folder: $0.fileID) }
        verdict.directory = DirectoryInShare(location, access) ?? verdict.directory
      }
    }
    return verdict.directory != nil || wasShared || evenIfUnshared ? verdict : nil
  }

  /// The directory that decides about a file without a name: its last one, or else its shared folder. The old path
  /// counts only if no share is known, because it may lead elsewhere now.
  ///
  /// - Returns: nil if the shared folder was deleted, so that it has no members.
  private mutating func formerDirectory(
    of use: FileUse, _ mark: PendingMark?, wasShared: Bool
  ) async throws(FilesystemError) -> FileID? {
    for case let id? in [mark?.directory ?? use.shareLocation?.directory, use.shareLocation?.folder] {
      do throws(FilesystemError) { if try await self.directory(id) != nil { return id } } catch {
        guard case .permissionDenied = error else { throw error }
      }
    }
    if wasShared { return nil }
    var directory: InodeState = self.core.homeDirectory
    for name in use.path.components.dropFirst(self.core.home.path.depth).dropLast() {
      guard directory.key != nil, let entry = try await self.core.recordAndEntry(for: name, in: directory)?.entry,
        entry.type == .directory
      else { break }
      directory = try await self.core.state(of: entry)
    }
    return directory.fileID
  }

  /// The directories from the root down to this one; nil if they lie outside the home, and are closed to this process.
  private mutating func way(to directory: FileID) async throws(FilesystemError) -> [InodeRecord]? {
    var way: [InodeRecord] = []
    var next: FileID = directory
    while way.count <= TreePath.byteCountMax / 2 {
      let found: InodeRecord?
      do throws(FilesystemError) { found = try await self.directory(next) } catch {
        guard case .permissionDenied = error else { throw error }
        return nil
      }
      guard let record = found else { break }
      way.append(record)
      if next == .rootDirectory { return way.reversed() }
      if next == self.core.home.fileID {
        // This refreshes the copies of the records above.
        _ = try await self.core.accessAboveHome(for: .anonymous)
        return self.core.ancestors.ancestorRecords.map { (way + $0).reversed() }
      }
      guard let parent = record.links.part.parents.first ?? record.links.part.pending?.directory else { break }
      next = parent
    }
    // Directories can be nested deeper than any path reaches. Such a name gives no permission.
    guard way.count > TreePath.byteCountMax / 2 else { throw .notFound }
    return nil
  }

  private mutating func directory(_ id: FileID) async throws(FilesystemError) -> InodeRecord? {
    if let known = self.directories[id] { return known }
    let record: InodeRecord? =
      self.core.isHomeStoredElsewhere(id)
      ? try await self.core.newestVersionOrStaleHome(self.core.homeDirectory)?.known.record : try await self.record(id)
    self.directories[id] = record
    return record
  }

  /// A member's own copy is new enough, because the member was up to date when it permitted the use.
  private func record(_ id: FileID) async throws(FilesystemError) -> InodeRecord? {
    if let member = self.core.role.replica(of: id.generation) {
      do { return try await member.possiblyStaleRecord(id) } catch { throw member.failure(error) }
    }
    guard let record = try await self.core.newestRecord(id) else { return nil }
    let volume: any Volume = try await self.core.volumes.volume(of: id)
    do { try await volume.verify(record) } catch { throw volume.failure(error) }
    return record
  }
}

extension ShareReview {
  /// The most reviews at the same time. A gateway needs a call for each record.
  private static let concurrencyMax: Int = 32
  private static let filesPerReviewMin: Int = 16

  /// Takes permissions away from open files. A file that cannot be checked now keeps them until the next call.
  static func restrict(_ files: [OpenFile], in core: Filesystem) async {
    let count: Int = max(Self.filesPerReviewMin, files.count / Self.concurrencyMax + 1)
    await withDiscardingTaskGroup { group in
      for start in stride(from: 0, to: files.count, by: count) {
        group.addTask {
          var review = ShareReview(core)
          let began: Int64 = core.now()
          for file in files[start...].prefix(count) {
            guard let verdict = try? await review.verdict(on: file.use) else { continue }
            file.restrict(to: verdict, at: began)
          }
        }
      }
    }
  }
}
