// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

extension MountedTree {
  /// Keeps the tree's leases until the task is cancelled, and gives them back then. Without this, the mount caches
  /// nothing.
  package func holdLeases() async {
    guard let leases = self.tree.leases else { return }
    let mount: LeasingMount<Tree> = LeasingMount(tree: self, leases: leases)
    async let _ = leases.start(opensSessions: !self.options.isReadOnly, renewals: mount.renewals.stream)
    await leases.holder.run(for: mount)
  }

  func reference(to directory: FUSENode) -> DirectoryReference? {
    directory == .root ? .root : self.state.withLock { $0.nodes.file(directory) }.map { .id($0) }
  }

  /// The result of a lookup if a lease covers it: a description, or nil if the name does not exist.
  func leasedInfo(at place: EntryName) -> FileInfo?? {
    guard let directory = self.reference(to: place.directory) else { return nil }
    guard let changes = self.tree.deferredChanges else { return self.cache.info(of: place.name, in: directory) }
    if let info = changes.info(named: .init(directory: directory, name: place.name)) { return info }
    return self.cache.info(of: place.name, in: directory).map { $0.map(changes.shown) }
  }

  /// The entry of a name if a lease covers it, and nothing else is needed for the answer.
  func leasedEntry(_ info: FileInfo, at place: EntryName, linkTarget: [UInt8]? = nil) -> FUSEEntry? {
    let (node, target) = self.state.withLock {
      ($0.nodes.node(of: info.id), linkTarget ?? $0.nodes.linkTarget(of: info))
    }
    if info.type == .symbolicLink, target == nil { return nil }
    if let node, self.hasUnflushedWrites(node) { return nil }
    guard let timedLeases else { return self.entryForReply(info, at: place, asked: .now, linkTarget: target) }
    guard let directory = self.reference(to: place.directory),
      let asked = timedLeases.requestTimes(of: info, named: place.name, in: directory)
    else { return nil }
    return self.entryForReply(info, at: place, asked: asked.named, described: asked.described, linkTarget: target)
  }

  /// Answers the lookup of a directory if a lease covers its name, but not its description. That is the case while
  /// programs create files in it, and each of their paths needs this lookup.
  ///
  /// The attributes are outdated. The kernel may not cache them, so it asks again if a program needs them. But it
  /// checks the owners of local users without asking, so a mount that stores these never answers this way.
  func entryOfChangingDirectory(at place: EntryName) -> FUSEEntry? {
    guard let leases = self.tree.leases, !self.options.storesLocalOwners,
      let parent = self.reference(to: place.directory)
    else { return nil }
    let id = leases.withCache { cache, now -> FileID? in
      guard case .file(let target)? = cache.answer(place.name, in: parent, at: now), target.type == .directory,
        cache.description(of: target.id, at: now) == nil
      else { return nil }
      return target.id
    }
    guard let id,
      let (node, attributes) = self.state.withLock({ $0.nodes.registerRepeatedLookup(ofDirectory: id, at: place) })
    else { return nil }
    let target = NamedDirectory(id: id)
    return FUSEEntry(
      node: node, attributes: attributes,
      nameValidFor: self.kernelLeases?.lendName(place, in: parent, of: target) ?? .zero)
  }

  /// Lets the kernel cache the parts of an entry that leases cover.
  func lend(_ entry: inout FUSEEntry, _ info: FileInfo, at place: EntryName) {
    guard let kernelLeases, let directory = self.reference(to: place.directory) else { return }
    entry.nameValidFor = kernelLeases.lendName(place, in: directory, of: info)
    // The kernel must ask separately for the attributes of an open file: see `notifyKernelOfChanges(in:of:)`.
    guard self.state.withLock({ $0.files.latestInfo(entry.node) }) == nil else { return }
    entry.attributesValidFor = max(
      entry.attributesValidFor, kernelLeases.lendAttributes(info, of: entry.node, isOpen: false))
  }

  /// The prefetcher, if it should read this file.
  func prefetcher(forReading node: FUSENode) -> Prefetcher? {
    guard let leases = self.tree.leases, let prefetcher = leases.prefetcherIfDistant,
      let info = self.state.withLock({ $0.nodes.file(node) }).flatMap(leases.cachedInfo),
      // A permission by the key of a directory above can end without a recall.
      self.options.ownership.permitsProfile(.read, of: info)
    else { return nil }
    return prefetcher
  }

  /// Call this before a name moves to another place.
  func noteMove(from place: EntryName, to newPlace: EntryName) {
    if let file = self.file(at: place) { self.kernelLeases?.noteMove(of: file, from: place, to: newPlace) }
  }

  /// Whether the kernel has a node, or will get it with an answer that it has not processed yet.
  fileprivate func isExpectedInKernel(_ node: FUSENode) -> Bool {
    // The kernel has processed the answers about an open file. And the mount keeps its node until all writes are
    // stored, which can wait for the present recall.
    self.state.withLock { $0.nodes.hasLookups(node) && $0.files.all(of: node).isEmpty }
  }

  /// Opens the files in the domain that programs have opened from memory, because they may be removed, or closed to
  /// this principal.
  ///
  /// - Parameter file: nil for all.
  fileprivate func keepOpenFilesUsable(_ file: FileID?) async {
    let nodes = self.state.withLock { state in
      file.map { state.nodes.node(of: $0).map { [$0] } ?? [] } ?? state.files.all.map(\.file.node)
    }
    for node in nodes { await self.registerOpeningsInDomain(node) }
  }
}

/// Applies the leader's messages to the caches of the mount and of the kernel.
private final class LeasingMount<Tree: DomainTree>: LeaseUser {
  let renewals: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) = AsyncStream.makeStream(
    bufferingPolicy: .bufferingNewest(1))
  private let tree: MountedTree<Tree>
  private let leases: MountLeases
  /// The last directory that was known to be at the mounted path.
  private let lastRoot = Mutex<FileID?>(nil)

  init(tree: MountedTree<Tree>, leases: MountLeases) { (self.tree, self.leases) = (tree, leases) }

  func leasesRenewed(until expiry: ContinuousClock.Instant, returned: [FileID], asked: ContinuousClock.Instant) {
    self.leases.withCache { $0.renew(until: expiry, returned: returned, at: $1) }
    self.leases.distance.recordAnswer(sent: asked, at: .now)
    self.renewals.continuation.yield()
    self.tree.kernelLeases?.removeExpired()
  }

  func leasesLost() {
    self.noteRoot()
    self.leases.withCache { cache, _ in cache.loseLeases() }
    self.leases.prefetcher.recordLossOfLeases()
  }

  func directoriesToReturn() -> [FileID] {
    // After the machine has slept, the kernel still uses the data of expired leases.
    if self.leases.withCache({ cache, now in cache.expiry.map { $0 < now } ?? false }) {
      Task { await self.finish(.everything) }
    }
    return self.leases.withCache { $0.takeUnusedDirectories(at: $1) }
  }

  var isIdle: Bool { self.leases.withCache { $0.isIdle(at: $1) } }

  func forget(_ recall: LeaseRecall) {
    self.noteRoot()
    self.leases.withCache { $0.forget(recall, at: $1) }
    // Another directory may get the mounted path, and the names in it would not be recalled.
    if self.movesRoot(recall) { self.leases.holder.restart() }
  }

  private func noteRoot() {
    if let root = self.leases.withCache({ cache, _ in cache.root }) { self.lastRoot.withLock { $0 = root } }
  }

  private func movesRoot(_ recall: LeaseRecall) -> Bool {
    guard case .paths(let directories) = recall else { return false }
    return self.lastRoot.withLock { $0 }.map(directories.contains) ?? false
  }

  func finish(_ recall: LeaseRecall) async {
    let (kernel, isExpected) = (self.tree.kernelLeases, self.tree.isExpectedInKernel)
    switch self.movesRoot(recall) ? .everything : recall {
    case .description(let file, _):
      await kernel?.expireAttributes(of: file, isExpected: isExpected)
      await self.tree.keepOpenFilesUsable(file)
    case .names(let file, _):
      await kernel?.expireNames(of: file)
      await self.tree.keepOpenFilesUsable(file)
    case .absentNames: break
    case .access(let directories), .paths(let directories):
      await kernel?.expireAttributes(in: Set(directories), isExpected: isExpected)
      await self.tree.keepOpenFilesUsable(nil)
    case .allDescriptions:
      await kernel?.expireAttributes(in: nil, isExpected: isExpected)
      await self.tree.keepOpenFilesUsable(nil)
    case .everything:
      await kernel?.expireAttributes(in: nil, isExpected: isExpected)
      await kernel?.expireNames(of: nil)
    }
  }
}
