// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import SectorStore
internal import Sectors
internal import SwiftProtobuf
internal import Trust

/// Describes the access to names in the trash, for ``AccessDescriptions``.
struct KeptAudience: Sendable {
  let core: Filesystem

  /// The principals and groups that had rights of their own when the items on a path were kept.
  static func formerSubjects(of record: InodeRecord, at place: ResolvedPath) -> [AccessEntry.Subject] {
    self.notes(of: record, at: place).flatMap(\.message.people).compactMap { try? AccessEntry($0).subject }
  }

  /// Looks up a file in the trash as a subject would, so that all rules of the trash apply.
  ///
  /// - Parameter subject: nil for anonymous callers.
  func entry(for subject: AccessEntry.Subject?, at path: TreePath) async throws(FilesystemError)
    -> Blocktree_V1_AccessEntry
  {
    let caller: CallerIdentity = subject.map(Audience.caller) ?? .anonymous
    var permission: Permission = []
    do throws(FilesystemError) {
      let file: Filesystem.ResolvedFile = try await self.core.resolveExistingFile(path, for: caller, follow: false)
      for wanted in [Permission.read, .execute]
      where self.core.permits(wanted, of: file.known.record, at: file.place, for: caller) {
        permission.insert(wanted)
      }
      if file.state.type != .directory, self.core.permits(.write, of: file.known.record, at: file.place, for: caller) {
        permission.insert(.write)
      }
    } catch {
      switch error {
      case .permissionDenied, .notFound: break
      default: throw error
      }
    }
    return .with {
      if let subject { ($0.path, $0.isGroup) = (subject.path.description, subject == .group(subject.path)) }
      $0.permission = UInt32(permission.rawValue)
    }
  }

  /// Whether all names of a file in a directory are in the trash, and open only to writers of its other names.
  func hasOnlyKeptNames(_ record: InodeRecord, in directory: FileID) async throws -> Bool {
    guard let path = try await self.core.currentPathBelowHome(of: record.fileID, in: directory),
      path.components.contains(where: \.isInTrash)
    else { return false }
    let place: ResolvedPath = try await self.core.resolvedPath(
      of: path, for: .principal(self.core.identity.path), follow: false)
    return !Self.notes(of: record, at: place).isEmpty
  }

  private static func notes(of record: InodeRecord, at place: ResolvedPath) -> [KeptNote] {
    guard let found = place.found?.state else { return [] }
    let files: [(state: InodeState, record: InodeRecord)] = Array(zip(place.way, place.wayRecords)) + [(found, record)]
    return zip(place.path.components.reversed(), files.reversed()).compactMap { name, file in
      TrashName(name).flatMap { KeptNote(of: $0, file.record, key: file.state.key) }
    }
  }
}
