// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Support
internal import Trust

/// Lets the kernel cache the names and attributes that leases cover, and takes them back for recalls.
///
/// The kernel never caches anything beyond the end of the leases, so it also stays right if this program is stopped.
final class KernelLeases: Sendable {
  typealias EntryName = NodeTable.EntryName

  /// How long a program may need to get an answer of this mount into the kernel's cache. A notification before that can
  /// have no effect.
  private static let deliveryTime = Duration.milliseconds(20)
  /// The kernel counts a validity from when it gets the answer, and rounds it up.
  private static let expiryMargin = Duration.milliseconds(100)
  /// A name that was given this recently stays valid for several more seconds.
  private static let recentTime = Duration.seconds(1)
  private static let pollInterval = Duration.milliseconds(1)

  private let leases: MountLeases
  private let kernel: any KernelCache
  private let ledger = Mutex(KernelCacheLedger())

  init(_ leases: MountLeases, _ kernel: any KernelCache) { (self.leases, self.kernel) = (leases, kernel) }

  // MARK: Giving

  /// How long the kernel may cache the attributes of a file. They must be sent to it.
  func lendAttributes(_ info: FileInfo, of node: FUSENode, isOpen: Bool) -> Duration {
    // Note them under the lock of the cache, so that no recall comes in between.
    self.leases.withCache { cache, now in
      guard let known = cache.description(of: info.id, at: now), known.info == info, let expiry = cache.expiry,
        !cache.isChanging(info.id, at: now)
      else {
        return .zero
      }
      let (validity, givenAt) = (expiry - now, SuspendingClock.now)
      let attributes = KernelCacheLedger.Attributes(
        node: node, directory: known.directory, isOpen: isOpen, givenAt: givenAt,
        expiry: givenAt + validity + Self.expiryMargin)
      self.ledger.withLock { $0.add(attributes, of: info.id) }
      return validity
    }
  }

  /// How long the kernel may cache a name. It must be sent to the kernel.
  func lendName(_ place: EntryName, in directory: DirectoryReference, of info: some NamedFile) -> Duration {
    // The kernel reads a link without asking for its attributes, so it would miss a loss of access.
    guard self.kernel.canExpireNames, info.type != .symbolicLink else { return .zero }
    return self.leases.withCache { cache, now in
      guard case .file(let target)? = cache.answer(place.name, in: directory, at: now), target.id == info.id,
        let expiry = cache.expiry, let id = cache.id(of: directory),
        cache.update(id, { $0.mayLendName(of: info.type, at: now) }) == true
      else { return .zero }
      let (validity, givenAt) = (expiry - now, SuspendingClock.now)
      let isAdded = self.ledger.withLock {
        $0.addName(of: info, at: place, until: givenAt + validity + Self.expiryMargin, now: givenAt)
      }
      return isAdded ? validity : .zero
    }
  }

  /// Whether the kernel has got a name of the file so recently that a listing need not repeat its entry.
  func hasJustLentName(of file: FileID) -> Bool {
    self.ledger.withLock { $0.lastGivenAt(nameOf: file) }.map { .now - $0 < Self.recentTime } ?? false
  }

  /// Runs `body`, which answers a request.
  func answering(_ request: FUSERequest, _ body: () async -> FUSEReply) async -> FUSEReply {
    guard self.ledger.withLock({ $0.begin(request) }) else { return await body() }
    defer { self.ledger.withLock { $0.end(request) } }
    return await body()
  }

  /// Call this before a rename, because the kernel moves a cached name to its new place.
  func noteMove(of file: FileID, from place: EntryName, to newPlace: EntryName) {
    self.ledger.withLock { ledger in
      for name in ledger.names(of: file, upTo: .max, at: .now) where name.place == place {
        ledger.copy(name, to: newPlace)
      }
    }
  }

  func removeExpired() { self.ledger.withLock { $0.removeExpired(at: .now) } }

  // MARK: Taking back

  /// - Parameter isExpected: whether the kernel has been sent a node, and has not reported that it has forgotten it.
  func expireAttributes(of file: FileID, isExpected: (FUSENode) -> Bool) async {
    await self.expire(self.ledger.withLock { $0.attributes(of: file, at: .now) }, isExpected)
  }

  /// - Parameter directories: nil for all.
  func expireAttributes(in directories: Set<FileID>?, isExpected: (FUSENode) -> Bool) async {
    await self.expire(self.ledger.withLock { $0.attributes(in: directories, at: .now) }, isExpected)
  }

  private func expire(_ lent: [FileID: KernelCacheLedger.Attributes], _ isExpected: (FUSENode) -> Bool) async {
    // A notification makes the kernel ignore an unprocessed answer. A read would then use older attributes.
    if let last = lent.values.lazy.filter(\.isOpen).map(\.givenAt).max() {
      await Self.waitForDelivery(ofAnswerAt: last)
    }
    var remaining = lent
    while true {
      // The kernel does not know a node until the program that has looked it up runs again, which can take long.
      remaining = remaining.filter { !self.kernel.expireAttributes(of: $0.value.node) }
      remaining = remaining.filter { .now < $0.value.expiry && isExpected($0.value.node) }
      if remaining.isEmpty { break }
      try? await Task.sleep(for: Self.pollInterval)
    }
    self.ledger.withLock {
      for (file, attributes) in lent { $0.removeAttributes(of: file, givenAt: attributes.givenAt) }
    }
  }

  private static func waitForDelivery(ofAnswerAt time: SuspendingClock.Instant) async {
    if .now < time + self.deliveryTime { try? await Task.sleep(until: time + self.deliveryTime, clock: .suspending) }
  }

  /// Returns when the kernel no longer uses the names that it has been given so far.
  ///
  /// - Parameter file: the file that is losing a name; nil for the names of all files.
  func expireNames(of file: FileID?) async {
    let last = self.ledger.withLock { $0.lastNameNumber }
    // A rename can move a name meanwhile, which needs another round.
    while case let names = self.ledger.withLock({ $0.names(of: file, upTo: last, at: .now) }), !names.isEmpty {
      await withDiscardingTaskGroup { group in
        for (directory, names) in Dictionary(grouping: names, by: \.place.directory) {
          group.addTask {
            await self.expire(names, in: directory, removes: file != nil && names.allSatisfy(\.isSoleFileName))
          }
        }
      }
      self.ledger.withLock { for name in names { $0.remove(name) } }
    }
  }

  /// - Parameter removes: whether the names are certainly about to change. An answer that the kernel is still
  ///   processing can renew an expired name, but not a removed one.
  private func expire(_ names: [KernelCacheLedger.Name], in directory: FUSENode, removes: Bool) async {
    guard let expiry = names.map(\.expiry).max(), let lastGiven = names.map(\.givenAt).max() else { return }
    if !removes { await Self.waitForDelivery(ofAnswerAt: lastGiven) }
    // The notification waits for the lock of the directory, and not even a kill ends that wait. So let the present
    // requests finish first.
    var requests = self.ledger.withLock { $0.requests(locking: directory) }
    while !requests.isEmpty {
      guard .now < expiry else { return }
      try? await Task.sleep(for: Self.pollInterval)
      requests.formIntersection(self.ledger.withLock { $0.requests(locking: directory) })
    }
    let (ends, end) = AsyncStream.makeStream(of: Void.self)
    Task {
      await self.kernel.expireNames(
        names.map { LocalNameEncoding.bytes($0.place.name.description) }, in: directory, removes: removes)
      end.finish()
    }
    let timer = Task {
      try? await Task.sleep(until: expiry, clock: .suspending)
      end.finish()
    }
    for await _ in ends {}
    timer.cancel()
  }
}
