// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import FUSE
private import Glibc
package import Trust

/// A directory of a domain that is mounted at a folder of this machine.
package struct DomainMount: Sendable {
  /// The filesystem type in the system's mount table.
  package static let type = "blocktree"

  /// The age in seconds from which files with the mount's ``OwnContent`` go to the trash, as all other files do.
  ///
  /// Programs remove and replace temporary files, lock files and journals all the time, which would fill the trash.
  /// ``SiblingMounts`` describes an exception.
  package static let minimumAgeForTrash: UInt32 = 3_600

  /// The mounted directory of the domain.
  package var root: TreePath
  /// The mount point, as an absolute path without symbolic links.
  package var mountPoint: String
  package var isReadOnly = false
  /// Whether this machine reads everything with the profile's own keys; see ``ReadOnlySealedTree``. Implies read-only.
  package var decryptsLocally = false
  /// Whether other users of this machine may use the mount. They act as the profile's principal.
  package var allowsOtherUsers = false
  /// Whether files belong to the users of this machine, and its kernel checks permissions. Only root can mount this
  /// way, and other users must be able to use the mount, too.
  package var storesLocalOwners = false
  /// Whether set-id bits take effect.
  package var obeysSetID = false
  /// Whether devices can be used.
  package var allowsDevices = false
  /// Whether programs in the mount can be run.
  package var allowsExecution = true
  /// Whether symbolic links in the mount are followed.
  package var allowsSymbolicLinks = true
  /// Whether `close` returns before the written data is stored.
  package var closesBeforeStoring = false
  /// Whether new small files are stored later, many in one commit. Implies ``closesBeforeStoring``. Only for a mount
  /// without ``cacheTime``, ``offline`` and ``decryptsLocally``.
  package var defersNewFiles: Bool = false
  /// How to copy the files to this machine, for times without a connection; nil for no copies. Must be nil with
  /// ``decryptsLocally``.
  package var offline: OfflineMountOptions?
  /// Whether to cache names and attributes under leases. Only for a mount without ``cacheTime`` and
  /// ``decryptsLocally``.
  package var usesLeases = true
  package var cacheTime = Duration.zero
  package var cacheSize = MemoryCacheSize.standard
  /// The user ids that the mount shows for principals, by their paths. ``Ownership`` says how other owners are shown.
  package var userIDs: [TreePath: UInt32] = [:]
  /// Timeout for one request of a program.
  package var timeout: Duration

  package init(_ root: TreePath, at folder: String, timeout: Duration) {
    self.root = root
    self.mountPoint = folder
    self.timeout = timeout
  }

  /// Mounts the directory, and serves it until it is unmounted. Before returning, stores pending writes if possible.
  ///
  /// - Parameters:
  ///   - client: waits for lost connections up to its own timeouts. Call this method on its event loop.
  ///   - note: called with errors for the log; see ``MountedTree``.
  ///   - ready: called when the folder can be used.
  /// - Throws: `BlocktreeError` if the directory cannot be listed; `FUSEMountError` if it cannot be mounted.
  package func run(
    _ client: Client, note: @escaping @Sendable (String) -> Void, ready: () throws -> Void
  ) async throws {
    let source = DomainPath(domain: client.profile.root.domain, path: self.root)
    var options = FUSEMount.Options(source: source.uri, type: Self.type)
    options.isReadOnly = self.isReadOnly || self.decryptsLocally
    options.allowsOtherUsers = self.allowsOtherUsers
    options.kernelChecksPermissions = self.storesLocalOwners
    (options.obeysSetID, options.allowsDevices) = (self.obeysSetID, self.allowsDevices)
    (options.allowsExecution, options.followsLinks) = (self.allowsExecution, self.allowsSymbolicLinks)
    let caller = client.profile.caller?.credential.identity ?? .anonymous
    var treeOptions = MountedTreeOptions(
      root: self.root, folder: Array(self.mountPoint.utf8),
      ownership: Ownership(caller: caller, uid: getuid(), gid: getgid(), users: self.userIDs),
      isReadOnly: options.isReadOnly, cacheTime: self.cacheTime, cacheSize: self.cacheSize)
    (treeOptions.storesLocalOwners, treeOptions.obeysSetID) = (self.storesLocalOwners, self.obeysSetID)
    treeOptions.decryptsLocally = self.decryptsLocally
    treeOptions.closesBeforeStoring = self.closesBeforeStoring || self.defersNewFiles
    if !treeOptions.isReadOnly {
      // While other folders show the same files, a program may overwrite a file with itself, and lose its contents. So
      // use the trash.
      treeOptions.mountsOfSameFiles = SiblingMounts(of: source, at: self.mountPoint) {
        client.trashRetentionSeconds = $0 ? SiblingMounts.siblingTrashRetentionSeconds : 0
      }
    }
    let backgroundWork = BackgroundWork()
    // List the directory before mounting it: without permission, the user would see an empty folder.
    if self.decryptsLocally {
      let directory = try SealedDirectory(client, self.root)
      _ = try await directory.list(self.root)
      let device = try await FUSEMount.make(at: self.mountPoint, options)
      let filesystem = MountedTree(
        ReadOnlySealedTree(directory), treeOptions, backgroundWork, tellKernel: { await device.notifyOnThreadPool($0) },
        note: note)
      return try await self.run(filesystem, backgroundWork, device, client, ready)
    }
    let usesLeases = self.usesLeases && self.cacheTime == .zero && caller != .anonymous
    let leases = usesLeases ? MountLeases(client, root: self.root, self.cacheSize, backgroundWork) : nil
    if let offline {
      return try await self.withOfflineTree(client, offline, backgroundWork, leases: leases, note: note) {
        tree, status in
        let device = try await FUSEMount.make(at: self.mountPoint, options)
        let filesystem = MountedTree(
          tree, treeOptions, backgroundWork, kernelCache: device, tellKernel: { await device.notifyOnThreadPool($0) },
          note: note)
        try await self.run(filesystem, backgroundWork, device, client, offlineStatus: status, ready)
      }
    }
    _ = try await client.listPage(self.root.description, count: 1)
    if self.storesLocalOwners, !self.isReadOnly { try await self.claimMountedDirectory(client) }
    let device = try await FUSEMount.make(at: self.mountPoint, options)
    func serve(_ tree: some DomainTree) async throws {
      let filesystem = MountedTree(
        tree, treeOptions, backgroundWork, kernelCache: device, tellKernel: { await device.notifyOnThreadPool($0) },
        note: note)
      try await self.run(filesystem, backgroundWork, device, client, ready)
    }
    let tree = ClientTree(client, backgroundWork, leases: leases)
    guard self.defersNewFiles else { return try await serve(tree) }
    try await serve(DeferringTree(tree, treeOptions, backgroundWork, log: note))
  }

  /// Serves the folder, and then finishes the work that programs have started.
  private func run(
    _ filesystem: MountedTree<some DomainTree>, _ backgroundWork: BackgroundWork, _ device: FUSEDevice,
    _ client: Client, offlineStatus: (@Sendable () -> OfflineStatus)? = nil, _ ready: () throws -> Void
  ) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await backgroundWork.run() }
      let end = await self.serve(filesystem, device, client, offlineStatus, ready)
      await filesystem.close()
      backgroundWork.endRunWhenIdle()
      try await group.waitForAll()
      try end.get()
    }
  }

  /// Makes this user the Unix owner of the mounted directory, unless it has one.
  private func claimMountedDirectory(_ client: Client) async throws {
    let path = self.root.description
    let info = try await client.stat(path)
    if info.unix != nil { return }
    let changes = AttributeChanges(unix: UnixAttributes(uid: getuid(), gid: getgid(), mode: info.mode))
    do {
      try await client.setAttributes(path, changes)
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      throw FUSEMountError.refused("\(path) does not belong to the profile's user, who does everything there.")
    }
  }

  private func serve(
    _ filesystem: MountedTree<some DomainTree>, _ device: FUSEDevice, _ client: Client,
    _ offlineStatus: (@Sendable () -> OfflineStatus)?, _ ready: () throws -> Void
  ) async -> Result<Void, any Error> {
    async let _ = filesystem.flushAndRecoverPeriodically()
    async let _ = filesystem.holdLeases()
    do {
      try ready()
      let counted = CountedFilesystem(filesystem, user: getuid(), offlineStatus: offlineStatus)
      var limits = FUSERequestLimits(timeout: self.timeout)
      limits.activeByteCountMax = self.cacheSize.activeRequestByteCountMax
      let session = FUSESession(device, counted, limits: limits)
      return .success(try await session.run(on: client.eventLoop))
    } catch {
      // Unmount, because requests would never be answered.
      try? await FUSEMount.unmount(self.mountPoint, ofType: Self.type, .byForce)
      return .failure(error)
    }
  }
}
