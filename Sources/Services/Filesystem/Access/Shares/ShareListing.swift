// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Lists a caller's shared folders. The clusters' indexes have their ids, and the directories above them their names.
struct ShareListing: Sendable {
  let core: Filesystem
  let caller: CallerIdentity

  private static let pageCountMax: Int = 256
  private static let pageByteCountMax: Int = 1 << 20

  private struct Search {
    var index: ShareIndex.Found = ShareIndex.Found()
    /// The directories whose clusters did not answer.
    var unreachable: Set<TreePath> = []
  }

  /// One page of the shared folders at or below a path, in the order of their ids.
  func page(below scope: TreePath, after last: FileID?) async throws(FilesystemError) -> Blocktree_V1_ListSharesResponse
  {
    guard let person = self.caller.path else { throw .permissionDenied }
    try await self.requireServedHere(scope)
    let seesAll: Bool = try await self.core.ownsRootDirectory(self.caller)
    var search: Search = try await self.search(of: seesAll ? nil : person)
    var page = Blocktree_V1_ListSharesResponse()
    var cutOff: Set<TreePath> = []
    var byteCount: Int = 0
    for folder in search.index.folders.sorted() where last.map({ $0 < folder }) ?? true {
      try await WalkStep.begin()
      do throws(FilesystemError) {
        guard let record = try await self.core.newestRecord(folder), let share = record.attributes.part.share,
          seesAll || share.role(of: self.caller) != nil, let path = try await self.path(of: record),
          scope.isSameOrAncestor(of: path), !path.components.contains(where: \.isInTrash)
        else { continue }
        let entry = Blocktree_V1_SharedFolder.with {
          ($0.path, $0.info) = ("\(path)", self.core.info(of: record, key: nil).seen(by: self.caller, .open).message)
        }
        page.folders.append(entry)
        byteCount += (try? entry.serializedBytes() as [UInt8])?.count ?? 0
      } catch {
        if case .noKey = error, let site = await self.site(of: folder, among: search.index.children) {
          cutOff.insert(site)
        } else {
          // A damaged or unreadable folder must not hide the other ones.
          search.unreachable.insert(scope)
        }
      }
      if page.folders.count >= Self.pageCountMax || byteCount >= Self.pageByteCountMax {
        page.next = folder.message
        break
      }
    }
    page.cutOff = cutOff.filter { scope.isAncestor(of: $0) }.sorted().map(\.description)
    // A delegated directory may lie in a directory that is closed to the caller.
    page.unreachable = Set(search.unreachable.map { seesAll ? $0 : scope }).sorted().map(\.description)
    return page
  }

  /// Redirects to the processes that serve the contents of a directory. Reveals nothing else about the path.
  private func requireServedHere(_ scope: TreePath) async throws(FilesystemError) {
    guard self.core.home.path.isSameOrAncestor(of: scope) else { throw self.core.parentRedirection(upTo: nil) }
    _ = try await self.core.accessAboveHome(for: self.caller)
    guard scope != self.core.home.path, let inside = try? scope.appending("-") else { return }
    do throws(FilesystemError) {
      _ = try await self.core.resolvedPath(of: inside, for: self.caller, follow: false)
    } catch {
      guard case .redirected(var redirection) = error, redirection.directory.isSameOrAncestor(of: scope) else { return }
      redirection.resolvedPath = nil
      throw .redirected(redirection)
    }
  }

  private func search(of person: TreePath?) async throws(FilesystemError) -> Search {
    let survey: ClusterSurvey<ShareIndex.Found> = try await ClusterSurvey(self.core) { volume throws(SectorError) in
      let found: ShareIndex.Found = try await volume.shares(of: person, onlyHandovers: false, for: self.core.identity)
      return (found, found.children)
    }
    return Search(
      index: ShareIndex.Found(
        folders: survey.answers.flatMap(\.folders), children: survey.answers.flatMap(\.children)),
      unreachable: Set(survey.silent.values))
  }

  /// Nil if the folder has no name, like the copy that a drain is making.
  private func path(of folder: InodeRecord) async throws(FilesystemError) -> TreePath? {
    if folder.fileID == self.core.home.fileID { return self.core.home.path }
    guard let parent = folder.links.part.parents.first else { return nil }
    return try await self.core.currentPathBelowHome(of: folder.fileID, in: parent)
  }

  /// The innermost delegated directory above a folder.
  private func site(of folder: FileID, among children: [ChildCluster]) async -> TreePath? {
    var next: FileID = folder
    for _ in 0..<TreePath.byteCountMax / 2 {
      guard let parent = try? await self.core.newestRecord(next)?.links.part.parents.first else { break }
      if let child = children.first(where: { $0.directory == parent }) { return child.path }
      next = parent
    }
    return nil
  }
}
