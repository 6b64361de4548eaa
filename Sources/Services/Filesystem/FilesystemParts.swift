// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import NIOPosix
package import Sectors
internal import Transport
package import Trust

internal import struct Synchronization.Atomic

/// The filesystem service: the core, and the features that use it. Each feature gets only the parts that it needs.
package struct FilesystemParts: Sendable {
  package let core: Filesystem
  let state: FeatureState

  package var trashKeeper: TrashKeeper { TrashKeeper(filesystem: self.core, state: self.state.trash) }
  var trashLedger: TrashLedger { self.trashKeeper.ledger }
  var trash: Trash {
    Trash(filesystem: self.core, ledger: self.trashLedger, copyType: UploadedCopy.self)
  }
  var versions: Versions { Versions(filesystem: self.core, keys: self.keys) }
  package var tasks: TaskQueue { TaskQueue(core: self.core, table: self.state.tasks, handovers: self.state.handovers) }
  var keys: KeyRotation { KeyRotation(core: self.core, tasks: self.tasks) }
  package var keyHolders: KeyHolderReview { KeyHolderReview(keys: self.keys) }
  package var grants: Grants { Grants(core: self.core, keys: self.keys, tasks: self.tasks, versions: self.versions) }
  package var shares: Shares {
    Shares(core: self.core) { place throws(FilesystemError) in
      try await KeptProtection(ledger: self.trashLedger).addNotes(at: place)
    }
  }
  package var credentials: CredentialFiles { CredentialFiles(core: self.core, keys: self.keys) }
  package var drains: Drains {
    Drains(core: self.core, tasks: self.tasks, trashLedger: self.trashLedger, queue: self.state.drains)
  }
  package var taskRunner: TaskRunner {
    TaskRunner(core: self.core, tasks: self.tasks, keys: self.keys, drains: self.drains)
  }
  package var watches: Watches { Watches(core: self.core, table: self.state.watches) }
  var leases: LeasedReads { LeasedReads(core: self.core) }
  package var discovery: DiscoveryPermissions { DiscoveryPermissions(core: self.core) }
  package var collector: PendingCollector { PendingCollector(core: self.core) }
  var hardLinks: HardLinkKeys { HardLinkKeys(core: self.core, keys: self.keys, hints: self.state.nameHints) }
  var handles: FileHandles {
    FileHandles(core: self.core, keys: self.keys, hardLinks: self.hardLinks, collector: self.collector)
  }
  package var uploads: Uploads { Uploads(core: self.core, trash: self.trash) }
  var uploadStarts: UploadStarts { self.core.overload.uploads }
  package var reads: FileReads { FileReads(core: self.core, handles: self.handles) }
  package var writes: FileWrites {
    FileWrites(core: self.core, handles: self.handles, trash: self.trash) {
      path, trash, request async throws(FilesystemError) in
      try await Uploads(core: trash.filesystem, trash: trash).replaceByEmpty(path, request)
    }
  }
  package var attributes: AttributeOperations {
    AttributeOperations(core: self.core, handles: self.handles, trashLedger: self.trashLedger)
  }
  package var listings: Listings { Listings(core: self.core, trash: self.trash, leases: self.leases) }
  package var creations: Creations { Creations(core: self.core) }
  package var removals: Removals { Removals(core: self.core, trash: self.trash, keys: self.keys) }
  package var renames: Renames { Renames(core: self.core, trash: self.trash) }
  var transactions: Transactions { Transactions(uploads: self.uploads, renames: self.renames) }

  /// Bytes of file content sent to callers.
  package var contentByteCountSent: UInt64 { self.state.contentBytesSent.load(ordering: .relaxed) }
  func noteSent(plain byteCount: Int) { self.state.contentBytesSent.add(UInt64(byteCount), ordering: .relaxed) }
}

extension FilesystemParts {
  /// - Parameters:
  ///   - keys: the keys of this process. The agreement key opens the readcap of the root directory.
  ///   - home: where path resolution begins; nil for the root directory, whose readcap the cluster stores.
  ///   - volumes: gives access to other clusters; nil if the domain has only one.
  ///   - knownByteCountMax: memory for cached inodes, in bytes, estimated.
  ///   - wear: decides when a key has sealed so many sectors that it must be replaced.
  ///   - format1NameCountMax: larger directories get format 2.
  ///   - now: the present time, nanoseconds since 1970 UTC.
  /// - Throws: `noKey` when the root directory has no readcap for this process.
  package init(
    sectors: SectorCluster, identity: VerifiedCredential, keys: PrincipalKeys, pool: NIOThreadPool,
    home: FilesystemHome? = nil, volumes: (any RemoteVolumeSource)? = nil,
    neighbours: RemoteLookups = RemoteLookups(), knownByteCountMax: Int = 64 << 20,
    wear: KeyUsageLimit = KeyUsageLimit(), format1NameCountMax: Int = Filesystem.defaultFormat1NameCountMax,
    now: @escaping @Sendable () -> Int64
  ) async throws(FilesystemError) {
    self.state = FeatureState()
    self.core = try await Filesystem(
      sectors, role: .member(sectors), signatures: sectors.signatures, identity, keys, pool, home, volumes, neighbours,
      knownByteCountMax, wear, format1NameCountMax, self.state, now)
  }

  /// Makes a gateway: a filesystem service in a process that stores nothing.
  ///
  /// - Parameters:
  ///   - sectors: the storage of the cluster that serves the home, reached over the network.
  ///   - signatures: a cache of signatures that this process has already verified.
  ///   - neighbours: must implement every closure.
  /// - Throws: `noKey` when the root directory has no readcap for this process; `unreachable` when the home is the root
  ///   directory and its cluster cannot be reached.
  package init(
    gatewayTo sectors: any Volume, signatures: SignatureCache, identity: VerifiedCredential, keys: PrincipalKeys,
    pool: NIOThreadPool, home: FilesystemHome?, volumes: any RemoteVolumeSource, neighbours: RemoteLookups,
    knownByteCountMax: Int = 64 << 20, now: @escaping @Sendable () -> Int64
  ) async throws(FilesystemError) {
    self.state = FeatureState()
    self.core = try await Filesystem(
      sectors, role: .gateway, signatures: signatures, identity, keys, pool, home, volumes, neighbours,
      knownByteCountMax,
      KeyUsageLimit(), Filesystem.defaultFormat1NameCountMax, self.state, now)
  }
}

/// The features' state in memory. It does not refer to the core, so the core can keep it as its hooks without a cycle.
final class FeatureState: FilesystemHooks {
  fileprivate let tasks: TaskTable = TaskTable()
  fileprivate let handovers: HandoverSchedule = HandoverSchedule()
  fileprivate let watches: WatchTable = WatchTable()
  fileprivate let drains: SequentialDrains = SequentialDrains()
  fileprivate let trash: TrashKeeper.State = TrashKeeper.State()
  fileprivate let nameHints: HardLinkKeys.NameHints = HardLinkKeys.NameHints()
  fileprivate let contentBytesSent: Atomic<UInt64> = Atomic(0)

  func requireAccess(at place: ResolvedPath, for caller: CallerIdentity, in core: Filesystem)
    async throws(FilesystemError)
  {
    try await FilesystemParts(core: core, state: self).trash.requireAccess(at: place, for: caller)
  }

  func isOpenInTrash(_ place: ResolvedPath, to caller: CallerIdentity, in core: Filesystem)
    async throws(FilesystemError) -> Bool
  {
    try await KeptAccess(core, for: caller).isOpen(at: place)
  }

  func leadsToShare(_ place: ResolvedPath, of caller: CallerIdentity, in core: Filesystem)
    async throws(FilesystemError) -> Bool
  {
    guard let directory = place.parentWithinHome, let entry = place.found?.entry, let path = place.path.parent else {
      return false
    }
    var ways: LeadingDirectories = LeadingDirectories(in: directory.fileID, at: path, for: caller, core)
    return try await !ways.select(passed: [], closed: [entry]).shown.isEmpty
  }

  func replaceKey(of entry: CompromisedEntry, in core: Filesystem) async throws(FilesystemError) -> Bool {
    try await FilesystemParts(core: core, state: self).keys.rotateKeyUnlessConflicting(entry)
  }

  func makeRoom(for commit: Commit, _ request: RoomRequest, after error: FilesystemError, in core: Filesystem)
    async throws(FilesystemError) -> Bool
  {
    guard let generation = commit.records.first?.fileID.generation else { return false }
    let maker = RoomMaker(keeper: FilesystemParts(core: core, state: self).trashKeeper, generation: generation)
    return try await maker.makeRoom(for: commit, request, after: error)
  }

  func requireRoom(for request: RoomRequest, ownedBy owner: TreePath?, in core: Filesystem)
    async throws(FilesystemError)
  {
    guard let upload = request.upload else { return }
    let maker: RoomMaker = RoomMaker(
      keeper: FilesystemParts(core: core, state: self).trashKeeper, generation: upload.file.generation)
    let check: SpaceCheck = SpaceCheck(
      maker: maker, volume: try await core.volumes.volume(of: upload.file), request: request,
      directory: upload.directory.fileID, byteCount: upload.remainingByteCount, owner: owner)
    // If the check itself fails, the upload's commits decide.
    if let refusal = try? await check.refusal() { throw refusal }
  }

  func reclaimableByteCount(in core: Filesystem) -> UInt64 {
    // The number only adds advice to the error of a full disk.
    (try? FilesystemParts(core: core, state: self).trashLedger.usage.byteCount) ?? 0
  }

  func didCommit(_ commit: Commit, sectorSize: Int, in core: Filesystem) {
    FilesystemParts(core: core, state: self).keys.rotateOverusedKeys(by: commit, sectorSize: sectorSize)
    self.handovers.sites.note(commit, in: core)
  }
}
