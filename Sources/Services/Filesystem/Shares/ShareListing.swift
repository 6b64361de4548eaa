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
  private static let clustersMax: Int = 256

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

  /// Asks the clusters at and below the home, and the parent cluster, which stores the folders from before the
  /// delegation.
  private func search(of person: TreePath?) async throws(FilesystemError) -> Search {
    let own: Generation = self.core.sectors.generation
    var search = Search(index: try await self.find(of: person, in: own))
    var asked: Set<Generation> = [own]
    var next: [(generation: Generation, path: TreePath)] = []
    func follow(_ children: [ChildCluster], below path: TreePath) {
      for child in children where path.isAncestor(of: child.path) && !asked.contains(child.generation) {
        guard asked.count < Self.clustersMax else {
          search.unreachable.insert(path)
          return
        }
        asked.insert(child.generation)
        self.core.volumes.note(child.generation, serving: child.path, child.directory)
        next.append((child.generation, child.path))
      }
    }
    if asked.insert(self.core.home.fileID.generation).inserted {
      next.append((self.core.home.fileID.generation, self.core.home.path))
    }
    follow(search.index.children, below: self.core.home.path)
    while !next.isEmpty {
      let clusters = exchange(&next, with: [])
      let answers: [(TreePath, ShareIndex.Found?)] = await withTaskGroup(of: (TreePath, ShareIndex.Found?).self) {
        for (generation, path) in clusters { $0.addTask { (path, try? await self.find(of: person, in: generation)) } }
        return await $0.reduce(into: []) { $0.append($1) }
      }
      for (path, found) in answers {
        if found == nil { search.unreachable.insert(path) }
        search.index.folders += found?.folders ?? []
        search.index.children += found?.children ?? []
        follow(found?.children ?? [], below: path)
      }
    }
    return search
  }

  private func find(of person: TreePath?, in generation: Generation) async throws(FilesystemError) -> ShareIndex.Found {
    let volume: any Volume = try await self.core.volumes.volume(of: generation)
    do { return try await volume.shares(of: person, for: self.core.identity) } catch {
      throw FilesystemError(error, sectorSize: volume.sectorSize)
    }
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
