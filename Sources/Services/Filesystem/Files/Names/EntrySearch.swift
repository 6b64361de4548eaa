// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import Inodes
internal import SectorStore
internal import Sectors
internal import Support
internal import Transport
internal import Trust

/// Finds credential files, or directories with a trash, in one cluster.
///
/// It lists directories as the caller, so it shows nothing that the caller could not find with a walk. The order is
/// depth-first and by name, so the last path of a page is all that the next page needs.
struct EntrySearch {
  private struct Visit {
    /// The names below the start.
    let names: [PathComponent]
    /// Nil for a directory.
    var credential: FileID?
  }

  private static let pageDuration: Duration = .seconds(1)
  private static let pageByteCountMax: Int = 1 << 20

  private let listings: Listings
  private let caller: CallerIdentity
  private let turns: ReadTurns
  private let start: TreePath
  private let seeksTrash: Bool
  private let checksKeys: Bool
  private let guide: SearchGuide
  /// The last visit of the previous page.
  private let cursor: [PathComponent]?
  private var pending: [Visit] = [Visit(names: [])]
  private var response: Blocktree_V1_FindEntriesResponse = Blocktree_V1_FindEntriesResponse()
  private var byteCount: Int = 0

  init(
    _ request: Blocktree_V1_FindEntriesRequest, _ listings: Listings, for caller: CallerIdentity,
    abandonment: CallAbandonment? = nil
  )
    async throws(FilesystemError)
  {
    self.turns = ReadTurns(in: listings.core, for: caller, abandonment)
    (self.listings, self.caller, self.seeksTrash) = (listings, caller, request.subject == .trash)
    guard self.seeksTrash || request.subject == .credentials else { throw .invalid(field: "subject") }
    self.checksKeys = request.checksKeys && !self.seeksTrash && caller.path != nil
    self.start = try TreePath(request: request.path)
    self.cursor = (try? TreePath(parsing: Array(request.cursor)))?.components
    guard self.cursor != nil || request.cursor.isEmpty else { throw .invalid(field: "cursor") }
    // Refuse or redirect the caller before any work.
    _ = try await listings.page(of: self.start, count: 1, withInfo: false, lease: nil, for: caller)
    try await self.turns.next(reading: []).end()
    if self.seeksTrash {
      self.guide = try await SearchGuide(forTrashIn: listings.core, caller)
    } else {
      self.guide = try await SearchGuide(forCredentialsIn: listings.core, checksKeys: self.checksKeys)
    }
  }

  mutating func page() async throws(FilesystemError) -> Blocktree_V1_FindEntriesResponse {
    let end: ContinuousClock.Instant = .now + Self.pageDuration
    while let visit = self.pending.popLast() {
      let isNew: Bool = self.cursor?.lexicographicallyPrecedes(visit.names) ?? true
      if let file = visit.credential {
        if isNew { self.report(.credential, visit.names, file) }
      } else if isNew || self.cursor?.starts(with: visit.names) == true {
        try await self.visitDirectory(visit.names, isNew: isNew)
        try self.turns.requireWanted()
      }
      if isNew, !self.pending.isEmpty, end <= .now || self.byteCount >= Self.pageByteCountMax {
        self.response.nextCursor = Data(TreePath(found: visit.names).bytes)
        break
      }
    }
    return self.response
  }

  private mutating func visitDirectory(_ names: [PathComponent], isNew: Bool) async throws(FilesystemError) {
    do throws(FilesystemError) {
      let path: TreePath = TreePath(found: self.start.components + names)
      var below: [Visit] = []
      var cursor: [UInt8] = []
      var isSticky: Bool = false
      repeat {
        let page: Listings.Page = try await self.page(of: path, after: cursor, inTrash: false)
        guard let (place, record) = page.directory else { break }
        // Its cluster may be silent, and must not delay the rest of this search.
        if !names.isEmpty, record.attributes.part.servedByGeneration != nil {
          if isNew { self.reportDelegated(names, at: place) }
          return
        }
        if self.checksKeys, isNew, cursor.isEmpty { await self.reportNodeOnlyKey(of: record, names) }
        for entry in page.entries {
          if entry.type == .credential, !self.seeksTrash {
            below.append(Visit(names: names + [entry.name], credential: entry.fileID))
          } else if entry.type == .directory,
            self.guide.mustEnter(entry.fileID, at: TreePath(found: place.components + [entry.name]))
          {
            below.append(Visit(names: names + [entry.name]))
          }
        }
        if page.isStale { self.response.isStale = true }
        (cursor, isSticky) = (page.next, record.attributes.part.rules.mode.isSticky)
      } while !cursor.isEmpty
      if self.seeksTrash, isNew { await self.reportTrash(of: path, names, isSticky: isSticky) }
      self.pending += below.sorted { $1.names.lexicographicallyPrecedes($0.names) }
    } catch {
      if names.isEmpty || Task.isCancelled { throw error }
      guard isNew || self.cursor != names else { return }
      switch error {
      case .notFound, .notDirectory: break
      case .permissionDenied: if self.seeksTrash { self.report(.closed, names) }
      case .redirected(let redirection): self.reportDelegated(names, at: redirection.directory)
      default: self.report(.unreadable, names)
      }
    }
  }

  private func page(of path: TreePath, after cursor: [UInt8], inTrash: Bool) async throws(FilesystemError)
    -> Listings.Page
  {
    // Many small directories are expensive, too.
    try await self.turns.next(reading: []).end()
    return try await self.listings.page(
      of: path, after: cursor, count: Listings.pageEntryCountMax, withInfo: false, inTrash: inTrash, lease: nil,
      turns: self.turns, for: self.caller)
  }

  private mutating func reportNodeOnlyKey(of directory: InodeRecord, _ names: [PathComponent]) async {
    guard await NodeOnlyKey(core: self.listings.core).applies(to: directory.attributes.part) else { return }
    let path: String = "\(TreePath(found: names))"
    self.byteCount += path.utf8.count + 8
    self.response.nodeOnlyKeyPaths.append(path)
  }

  private mutating func reportTrash(of path: TreePath, _ names: [PathComponent], isSticky: Bool) async {
    do throws(FilesystemError) {
      let page: Listings.Page = try await self.page(of: path, after: [], inTrash: true)
      if isSticky || !page.entries.isEmpty || !page.next.isEmpty { self.report(.trash, names) }
    } catch {
      // For other errors, the caller lists this trash, and gets the error itself.
      if case .permissionDenied = error { self.report(.closed, names) } else { self.report(.trash, names) }
    }
  }

  /// This cluster stores the credentials directly in the directory, so they are known even if its nodes are off.
  private mutating func reportDelegated(_ names: [PathComponent], at path: TreePath) {
    self.report(.delegated, names)
    guard names.last == path.last else { return }
    for entry in self.guide.credentials[path] ?? [] {
      self.report(.credential, names + entry.path.components.suffix(1), entry.fileID)
    }
  }

  private mutating func report(_ kind: Blocktree_V1_FoundEntryKind, _ names: [PathComponent], _ file: FileID? = nil) {
    var entry: Blocktree_V1_FoundEntry = Blocktree_V1_FoundEntry()
    (entry.relativePath, entry.kind) = ("\(TreePath(found: names))", kind)
    if let file { entry.fileID = file.message }
    self.byteCount += entry.relativePath.utf8.count + 128
    self.response.entries.append(entry)
  }
}

/// Detects a key-isolated directory whose key only nodes hold. If those nodes are lost, its backups cannot be opened.
struct NodeOnlyKey: Sendable {
  let core: Filesystem

  /// A search must not wait long for the clusters that store the holders' credentials.
  private static let lookupTimeout: Duration = .seconds(1)

  /// False if that is unknown.
  func applies(to directory: AttributesPart) async -> Bool {
    guard directory.isCutOff else { return false }
    let isNodeOnly: Bool? = try? await withTimeout(Self.lookupTimeout) {
      for readcap in directory.readcaps where try await self.mayBelongToUser(readcap) { return false }
      return true
    }
    return isNodeOnly ?? false
  }

  /// Whether a readcap may be sealed to the present key of a user, device or program.
  private func mayBelongToUser(_ readcap: Readcap) async throws -> Bool {
    if let claims = await self.core.credential(of: readcap.principal)?.claims {
      let isNode: Bool = claims.services.contains(.filesystem) || claims.services.contains(.sector)
      return !isNode && claims.agreementKeyID == readcap.recipientKeyID
    }
    if self.core.role.confirmsAbsence(of: readcap.principal) { return false }
    return try await !self.core.remoteLookups.confirmsAbsence(readcap.principal)
  }
}

/// Tells an ``EntrySearch`` which directories it can leave out, by the indexes of this process's cluster.
struct SearchGuide: Sendable {
  /// The valid credentials that this cluster knows, by directory. Empty in a search for the trash.
  private(set) var credentials: [TreePath: [CredentialEntry]] = [:]
  /// The generation that the indexes cover; nil if all directories must be visited.
  private var generation: Generation?
  private var paths: Set<TreePath> = []
  private var inodes: Set<UInt64> = []
  private var marked: MarkedDirectories?
  /// A directory whose subdirectories must all be visited.
  private var top: TreePath?

  /// Leads to all credential files.
  ///
  /// - Parameter checksKeys: whether to lead to the directories whose keys a restore can lose, too.
  init(forCredentialsIn core: Filesystem, checksKeys: Bool) async throws(FilesystemError) {
    guard let member = core.role.replica(of: core.sectors.generation) else { return }
    do throws(SectorError) {
      try await member.waitUntilCurrent()
      if checksKeys { self.inodes = try await CutOffDirectories.withAncestors(in: member) }
    } catch {
      throw member.failure(error)
    }
    let valid: [CredentialEntry] = member.credentials.all
    self.credentials = Dictionary(grouping: valid) { $0.path.parent ?? .root }
    // The index does not know where a damaged credential file is.
    guard member.credentials.damaged.isEmpty else { return }
    self.generation = member.generation
    for entry in valid + member.credentials.lockedOut { self.paths.formUnion(entry.path.ancestors) }
    if checksKeys, !core.home.path.isRoot { self.top = core.home.path }
  }

  /// Leads to all directories that may have a trash.
  init(forTrashIn core: Filesystem, _ caller: CallerIdentity) async throws(FilesystemError) {
    // Other callers get a list of closed directories. It must not reveal which of these have a trash.
    guard let member = core.role.replica(of: core.sectors.generation), try await core.ownsRootDirectory(caller) else {
      return
    }
    do { try await member.waitUntilCurrent() } catch { throw member.failure(error) }
    self.marked = try? await MarkedDirectories(member.store, within: MarkedDirectories.timeInCallMax)
    if self.marked?.isComplete == true { self.generation = member.generation }
  }

  /// - Parameter path: the directory's path without symbolic links.
  func mustEnter(_ directory: FileID, at path: TreePath) -> Bool {
    directory.generation != self.generation || self.paths.contains(path) || path.parent == self.top
      || self.inodes.contains(directory.inode.rawValue) || self.marked?.mustEnter(directory.inode.rawValue) == true
  }
}
