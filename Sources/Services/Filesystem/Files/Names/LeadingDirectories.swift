// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Finds the subdirectories of one directory that lead to a credential or to one of a user's shares.
///
/// It begins at the clusters' indexes, so its cost does not depend on the size of the subdirectories. The way to a site
/// leads to the credentials of the site's nodes, so the clusters below need not be asked.
struct LeadingDirectories: Sendable {
  private static let concurrentCallsMax: Int = 32

  private let core: Filesystem
  private let directory: FileID
  private let path: TreePath
  private let caller: CallerIdentity
  /// The names that lead to a credential in this member's index; nil until they are needed.
  private var towardCredentials: Set<PathComponent>?
  private var towardShares: Set<FileID> = []
  /// The clusters that were asked for shares.
  private var asked: Set<Generation> = []
  private var mayLackShares: Bool = false

  /// - Parameter path: the directory's path without symbolic links.
  init(in directory: FileID, at path: TreePath, for caller: CallerIdentity, _ core: Filesystem) {
    self.core = core
    self.directory = directory
    self.path = path
    self.caller = caller
  }

  /// - Parameters:
  ///   - passed: subdirectories that the caller may pass.
  ///   - closed: other subdirectories. Credentials in them do not count.
  mutating func select(passed: [DirectoryEntry], closed: [DirectoryEntry]) async throws(FilesystemError)
    -> ListingFilter.Selection
  {
    let entries: [DirectoryEntry] = passed + closed
    var selection: ListingFilter.Selection = ListingFilter.Selection()
    if entries.isEmpty { return selection }
    if self.towardCredentials == nil, !passed.isEmpty {
      self.towardCredentials = try await self.namesTowardIndexedCredentials()
    }
    for generation in self.generations(below: entries) where !self.asked.contains(generation) {
      self.asked.insert(generation)
      do throws(FilesystemError) { try await self.addShares(storedIn: generation) } catch {
        if generation == self.core.sectors.generation { throw error }
        self.mayLackShares = true
      }
    }
    var remote: [DirectoryEntry] = []
    for entry in closed where self.towardShares.contains(entry.fileID) { selection.shown.insert(entry.name) }
    for entry in passed {
      if self.towardShares.contains(entry.fileID) || self.towardCredentials?.contains(entry.name) == true {
        selection.shown.insert(entry.name)
      } else if !self.core.role.stores(entry.fileID.generation) {
        remote.append(entry)
      }
    }
    for first in stride(from: 0, to: remote.count, by: Self.concurrentCallsMax) {
      let batch: [DirectoryEntry] = Array(remote[first...].prefix(Self.concurrentCallsMax))
      for (name, answer) in await Self.askForCredentials(below: batch, self.core) {
        switch answer {
        case .success(let holdsCredentials): if holdsCredentials { selection.shown.insert(name) }
        case .failure(.sector(.unreachable)): selection.undecided.insert(name)
        case .failure(let error): throw error
        }
      }
    }
    if self.mayLackShares { selection.undecided = Set(entries.map(\.name)).subtracting(selection.shown) }
    return selection
  }

  // MARK: Credentials

  /// Empty in a gateway, which has no index.
  private func namesTowardIndexedCredentials() async throws(FilesystemError) -> Set<PathComponent> {
    guard let member = self.core.role.replica(of: self.core.sectors.generation) else { return [] }
    try await self.core.role.waitUntilCurrent()
    let paths: [TreePath] = (member.credentials.all + member.credentials.lockedOut).map(\.path)
    return Set(
      paths.filter { self.path.isAncestor(of: $0) }.compactMap { $0.components.dropFirst(self.path.depth).first })
  }

  private typealias Answer = (PathComponent, Result<Bool, FilesystemError>)

  /// Asks the cluster of each directory whether the directory holds a credential at any depth.
  private static func askForCredentials(below entries: [DirectoryEntry], _ core: Filesystem) async -> [Answer] {
    await withTaskGroup(of: Answer.self, returning: [Answer].self) { group in
      for entry in entries { group.addTask { await Self.askForCredentials(in: entry, core) } }
      var answers: [Answer] = []
      for await answer in group { answers.append(answer) }
      return answers
    }
  }

  private static func askForCredentials(in entry: DirectoryEntry, _ core: Filesystem) async -> Answer {
    let volume: any Volume
    do throws(FilesystemError) { volume = try await core.volumes.volume(of: entry.fileID.generation) } catch {
      return (entry.name, .failure(error))
    }
    do throws(SectorError) {
      let holdsCredentials: Bool = try await volume.holdsCredentials(atOrBelow: entry.fileID)
      return (entry.name, .success(holdsCredentials))
    } catch {
      return (entry.name, .failure(volume.failure(error)))
    }
  }

  // MARK: Shares

  /// The clusters that may store files below some directories. A directory that is older than a site holds files of
  /// each cluster that has served it.
  private func generations(below entries: [DirectoryEntry]) -> [Generation] {
    let stored: Set<Generation> = Set(entries.map(\.fileID.generation))
    let served: [Generation] = Array(self.core.home.ancestors.map(\.generation).drop { !stored.contains($0) })
    return served + Array(stored) + [self.core.sectors.generation]
  }

  private mutating func addShares(storedIn generation: Generation) async throws(FilesystemError) {
    guard let user = self.caller.path else { return }
    let volume: any Volume = try await self.core.volumes.volume(of: generation)
    let folders: [FileID]
    do throws(SectorError) {
      folders = try await volume.shares(of: user, onlyHandovers: false, for: self.core.identity).folders
    } catch {
      throw volume.failure(error)
    }
    for folder in folders {
      try await WalkStep.begin()
      do throws(FilesystemError) {
        if let subdirectory = try await self.newSubdirectory(toward: folder) { self.towardShares.insert(subdirectory) }
      } catch {
        switch error {
        // A damaged folder must not hide the other ones. A missing key means that a site is on the way.
        case .dataLoss, .sector(.dataLoss), .newerFormat, .noKey: break
        case .sector(.unreachable): self.mayLackShares = true
        default: throw error
        }
      }
    }
  }

  /// The subdirectory above a folder of the index. Nil if it is known already, or if the folder is elsewhere, in the
  /// trash, or not shared with the caller.
  private func newSubdirectory(toward folder: FileID) async throws(FilesystemError) -> FileID? {
    guard let record = try await self.core.newestRecord(folder),
      record.attributes.part.share?.role(of: self.caller) != nil, let holder = record.links.part.parents.first
    else { return nil }
    var (child, parent): (FileID, FileID) = (folder, holder)
    var depth: Int = 0
    while parent != self.directory {
      guard parent != self.core.home.fileID, child != self.core.home.fileID, depth < TreePath.byteCountMax / 2,
        let above = try await self.core.newestRecord(parent)?.links.part.parents.first
      else { return nil }
      (child, parent, depth) = (parent, above, depth + 1)
    }
    guard !self.towardShares.contains(child),
      let path = try await self.core.currentPathBelowHome(of: folder, in: holder)
    else { return nil }
    return path.components.contains(where: \.isInTrash) ? nil : child
  }
}
