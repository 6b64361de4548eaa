// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf
internal import Raft
package import SectorStore
internal import Support
internal import Transport

/// Receives snapshots for a member, in one directory and one at a time.
///
/// The new store shares the blocks of the member's own store. Imported data stays in the directory after an
/// interruption, even if the process ends, and the import continues with any snapshot. Once a snapshot is complete, the
/// directory is a store, and no further snapshot is accepted. The process must then replace the member's own store with
/// it, and create another ``SnapshotImporter``.
///
/// Imports block, so they run on threads of their own.
package final class SnapshotImporter: Sendable {
  package struct Configuration: Sendable {
    /// The directory for imports, on the same filesystem as the store that it will replace. It must not contain a
    /// store.
    package var directory: String
    /// Generation and sector size must match the sender's. The member id is taken from the header, which names this
    /// process.
    package var store: StoreConfiguration
    package var files: any FileLayer
    /// Whether to accept any sector size, because no store exists yet.
    package var takesAnySectorSize = false
    /// The member's open store, whose blocks need not be sent. Admitted senders must be of its incarnation.
    package var presentStore: SectorStore?
    /// Whether a snapshot up to this entry and term contains anything that the member lacks. Must be false if the
    /// member's log has this entry or it has applied as much: otherwise, later entries that it has acknowledged would
    /// be lost. Called at the beginning and at the end, before and after `hardState`, on event loops.
    package var wants: @Sendable (_ index: StoreLogIndex, _ term: UInt64) -> Bool
    /// The member's term and vote, requested after all items have arrived. The new store would not contain a later
    /// vote. So the member must not vote or acknowledge anything from then on, until `abandoned` is called or it
    /// restarts with the new store.
    package var hardState: @Sendable () async -> LogTermAndVote
    /// Called if the snapshot fails after `hardState`. The member may continue with its present store.
    package var abandoned: @Sendable () -> Void = {}
    /// Called once, when the directory is a complete and durable store and the sender has been told.
    package var installed: @Sendable (_ index: StoreLogIndex) -> Void

    package init(
      directory: String, store: StoreConfiguration, files: any FileLayer = HostFiles(),
      wants: @escaping @Sendable (_ index: StoreLogIndex, _ term: UInt64) -> Bool,
      hardState: @escaping @Sendable () async -> LogTermAndVote,
      installed: @escaping @Sendable (_ index: StoreLogIndex) -> Void
    ) {
      self.directory = directory
      self.store = store
      self.files = files
      self.wants = wants
      self.hardState = hardState
      self.installed = installed
    }
  }

  package struct Status: Hashable, Sendable {
    /// The snapshot that is being received.
    package var header: SnapshotHeader?
    /// Bytes of items received in the present stream.
    package var receivedByteCount: UInt64 = 0
    package var isInstalled = false
    /// The last error, either local or in the received items.
    package var failure: SnapshotImportError?

    package init() {}
  }

  /// The import that may use the directory.
  private struct ImportState {
    var lastImportNumber: UInt64 = 0
    var current: Import?
    var isInstalled = false
    var failure: SnapshotImportError?
  }

  private struct Import {
    let number: UInt64
    let header: SnapshotHeader
    var lastHeard = ContinuousClock.now
    var receivedByteCount: UInt64 = 0
    /// Whether the import is processing items, not waiting for the sender.
    var isProcessingItems = true
    var isFinishing = false

    /// Whether another import may replace this one.
    func yieldsImportSlot(to header: SnapshotHeader, at now: ContinuousClock.Instant) -> Bool {
      if self.isFinishing { return false }
      return header.index > self.header.index || header.sender == self.header.sender
        || !self.isProcessingItems && self.lastHeard.duration(to: now) > SnapshotLimits.senderTakeoverTimeout
    }
  }

  /// The import's state in the directory. Locked by threads that may block.
  private struct DirectoryState {
    /// The number of the import that owns this state. Only increases.
    var number: UInt64 = 0
    var differences: StoreFromDifferencesBuilder?

    mutating func release() {
      self.differences?.releaseDirectory()
      self.differences = nil
    }
  }

  package let configuration: Configuration
  private let importState = Mutex(ImportState())
  private let directoryState = Mutex(DirectoryState())

  package init(_ configuration: Configuration) { self.configuration = configuration }

  package var status: Status {
    self.importState.withLock { admission in
      var status = Status()
      status.header = admission.current?.header
      status.receivedByteCount = admission.current?.receivedByteCount ?? 0
      status.isInstalled = admission.isInstalled
      status.failure = admission.failure
      return status
    }
  }

  /// Starts or continues receiving a snapshot. An import that is replaced accepts nothing more.
  ///
  /// - Parameter header: from an admitted sender, and for this member.
  /// - Throws: `MemberError` with `wrongGeneration`, `invalid`, `busy` or `notServing`; `SnapshotError`.
  func begin(_ header: SnapshotHeader) async throws -> IncomingSnapshot {
    var store = self.configuration.store
    guard header.generation == store.generation else { throw MemberError.wrongGeneration(store.generation) }
    guard self.configuration.takesAnySectorSize || header.sectorSize == store.sectorSize else {
      throw MemberError.invalid(field: "sector_size")
    }
    guard self.configuration.wants(header.index, header.term) else { throw SnapshotError.notNeeded }
    let number = try self.importState.withLock { admission throws(MemberError) in
      guard !admission.isInstalled else { throw .notServing }
      if let current = admission.current, !current.yieldsImportSlot(to: header, at: .now) { throw .busy }
      admission.lastImportNumber += 1
      admission.current = Import(number: admission.lastImportNumber, header: header)
      return admission.lastImportNumber
    }
    store.presetMemberID = header.receiver.rawValue
    store.sectorSize = header.sectorSize
    do {
      let builder: StoreFromDifferencesBuilder = try await self.beginDifferences(number, header, store)
      return IncomingSnapshot(self, number: number, header: header, builder: builder)
    } catch {
      await self.end(number)
      throw error
    }
  }

  private func beginDifferences(_ number: UInt64, _ header: SnapshotHeader, _ store: StoreConfiguration) async throws
    -> StoreFromDifferencesBuilder
  {
    // A replaced import must return the space that it has borrowed from the present store.
    try await self.withImportDirectory(number) { $0.release() }
    var base: DifferenceBase?
    if let present = self.configuration.presentStore {
      do throws(StoreError) { base = try await DifferenceBase(present) } catch {
        // A damaged store cannot serve as a base, but it can be replaced.
        guard case .damaged = error else { throw Self.translated(.store(error)) }
      }
    }
    return try await self.withImportDirectory(number) { [base] work throws(SnapshotImportError) in
      let builder = try StoreFromDifferencesBuilder.beginOrResume(
        at: self.configuration.directory, store, index: header.index, term: header.term, incarnation: header.warrant,
        base: base, contentID: { $0.contentID },
        files: self.configuration.files)
      work.differences = builder
      return builder
    }
  }

  /// Turns the imported items into a store.
  func finish(_ number: UInt64, _ header: SnapshotHeader) async throws {
    try self.importState.withLock { admission throws(MemberError) in
      guard admission.current?.number == number else { throw .busy }
      admission.current?.isFinishing = true
    }
    let hardState = await self.configuration.hardState()
    do {
      // Check again: the member may have received the missing entries before it stopped acknowledging.
      guard self.configuration.wants(header.index, header.term) else { throw SnapshotError.notNeeded }
      try await self.withImportDirectory(number) { work throws(SnapshotImportError) in
        guard let builder = work.differences else { throw .store(.closed) }
        try builder.finish(hardState: hardState)
        work.release()
        self.importState.withLock { $0.isInstalled = true }
      }
    } catch {
      self.configuration.abandoned()
      throw error
    }
  }

  /// Releases the directory, unless another import uses it.
  func end(_ number: UInt64) async {
    await WorkerThread.run {
      self.directoryState.withLock { work in
        if work.number == number { work.release() }
      }
    }
    self.importState.withLock { admission in
      if admission.current?.number == number { admission.current = nil }
    }
  }

  /// Records that the sender has sent data.
  func noteReceived(_ byteCount: Int, _ number: UInt64) {
    self.importState.withLock { admission in
      guard admission.current?.number == number else { return }
      admission.current?.lastHeard = .now
      admission.current?.receivedByteCount += UInt64(byteCount)
    }
  }

  // MARK: Blocking

  /// Runs a step of an import, if the import may still use the directory.
  fileprivate func perform<Value: Sendable>(
    _ number: UInt64, _ body: @escaping @Sendable () throws(SnapshotImportError) -> Value
  ) async throws -> Value {
    try await self.withImportDirectory(number) { _ throws(SnapshotImportError) in try body() }
  }

  /// Runs `body` on the directory, if this import may still use it.
  private func withImportDirectory<Value: Sendable>(
    _ number: UInt64, _ body: @escaping @Sendable (inout DirectoryState) throws(SnapshotImportError) -> Value
  ) async throws -> Value {
    self.setProcessingItems(true, number)
    defer { self.setProcessingItems(false, number) }
    // A thread for each call is cheap: there are at most about a hundred per second, and each waits for the disk.
    let result = await WorkerThread.run { () -> Result<Value, any Error> in
      self.directoryState.withLock { work in
        let mayWork = self.importState.withLock { $0.current?.number == number }
        guard mayWork, number >= work.number else { return .failure(MemberError.busy) }
        work.number = number
        do throws(SnapshotImportError) { return .success(try body(&work)) } catch {
          self.importState.withLock { $0.failure = error }
          return .failure(Self.translated(error))
        }
      }
    }
    return try result.get()
  }

  private func setProcessingItems(_ isProcessingItems: Bool, _ number: UInt64) {
    self.importState.withLock { admission in
      guard admission.current?.number == number else { return }
      admission.current?.isProcessingItems = isProcessingItems
      admission.current?.lastHeard = .now
    }
  }

  private static func translated(_ error: SnapshotImportError) -> any Error {
    switch error {
    case .invalid(let fault): SnapshotError.fault(fault)
    case .store(.noSpace): SnapshotError.noSpace
    case .store(.invalidChange): MemberError.invalid(field: "sector_size")
    case .store: MemberError.notServing
    }
  }
}

/// A snapshot that a ``SnapshotImporter`` is receiving.
struct IncomingSnapshot: Sendable {
  private let importer: SnapshotImporter
  private let importNumber: UInt64
  private let header: SnapshotHeader
  /// Call its blocking methods in ``perform(_:)``.
  let builder: StoreFromDifferencesBuilder

  fileprivate init(
    _ inbox: SnapshotImporter, number: UInt64, header: SnapshotHeader, builder: StoreFromDifferencesBuilder
  ) {
    self.importer = inbox
    self.importNumber = number
    self.header = header
    self.builder = builder
  }

  func noteReceived(_ byteCount: Int) { self.importer.noteReceived(byteCount, self.importNumber) }

  func perform<Value: Sendable>(_ body: @escaping @Sendable () throws(SnapshotImportError) -> Value) async throws
    -> Value
  {
    try await self.importer.perform(self.importNumber, body)
  }

  func createStore() async throws { try await self.importer.finish(self.importNumber, self.header) }

  func reportInstalled() { self.importer.configuration.installed(self.header.index) }

  func end() async { await self.importer.end(self.importNumber) }
}

/// Reasons to refuse a snapshot, in addition to ``MemberError``. No new store was created.
package enum SnapshotError: Error, Hashable, Sendable {
  /// The items violate a rule of snapshots.
  case fault(SnapshotFault)
  /// The disk is full. Received items are kept, and the sender can continue once space is free.
  case noSpace
  /// The member already has the log up to the snapshot's index, or has applied more.
  case notNeeded
}

extension SnapshotError: StatusConvertible {
  package var status: GoogleRPCStatus {
    switch self {
    case .fault(let fault):
      .init(
        .dataLoss, "The received data is not a snapshot.", reason: "DATA_LOSS",
        ["part": "snapshot", "fault": fault.rawValue])
    case .noSpace:
      .init(
        .resourceExhausted, "The disk is full.", reason: "NO_SPACE", ["retry_delay_ms": "5000"],
        retryAfter: .seconds(5))
    case .notNeeded:
      .init(.failedPrecondition, "The member has this data already.", reason: "NOT_NEEDED")
    }
  }
}
