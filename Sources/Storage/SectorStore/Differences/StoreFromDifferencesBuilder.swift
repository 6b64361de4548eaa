// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Returns the bytes that identify the content of a record's inode. They must change if the inode's number is reused.
package typealias ContentIDReader = @Sendable (StoredRecord) -> [UInt8]

/// How far a ``StoreFromDifferencesBuilder`` is.
package struct DifferenceProgress: Hashable, Sendable {
  /// The size of the answers to this builder.
  package var receivedByteCount: UInt64 = 0
  /// The size of the snapshot's blocks that were found or received so far.
  package var presentByteCount: UInt64 = 0
  /// After the error `noSpace`, about how much more disk space is needed. If not even the copy of the index fits, the
  /// differences are not known yet, and not included.
  package var missingByteCount: UInt64 = 0

  package init() {}
}

/// Creates a store that equals a snapshot, and asks a ``DifferenceSource`` only for the parts that it lacks.
///
/// The directory becomes a store only with the last step of ``finish(hardState:)``. An interrupted import can be
/// continued with any snapshot of the same incarnation. An error ends the builder and releases the directory.
///
/// Calls block, and run one at a time. See <doc:Differences>.
package final class StoreFromDifferencesBuilder: Sendable {
  private let term: UInt64
  private let state: Mutex<DifferenceImportState>
  private let lastProgress: Mutex<DifferenceProgress> = Mutex(DifferenceProgress())

  private init(_ state: DifferenceImportState, term: UInt64) {
    self.term = term
    self.state = Mutex(state)
  }

  deinit { self.releaseDirectory() }

  /// Begins or continues an import in a directory, which is created if it does not exist. Removes the files of an
  /// import that cannot be continued, but never a store.
  ///
  /// - Parameters:
  ///   - configuration: generation and sector size must be those of the sender's store.
  ///   - incarnation: identifies the history that the snapshot and `base` belong to.
  ///   - base: the receiver's present store. It is ignored if its files cannot be linked into the directory.
  ///   - storeIndex: nil for SQLite in the directory. Any other must be empty, or belong to this import.
  package static func beginOrResume(
    at directory: String, _ configuration: StoreConfiguration, index: LogIndex, term: UInt64, incarnation: [UInt8],
    base: DifferenceBase?, contentID: @escaping ContentIDReader, files: any FileLayer = HostFiles(),
    storeIndex: (any StoreIndex)? = nil
  ) throws(SnapshotImportError) -> StoreFromDifferencesBuilder {
    do throws(StoreError) {
      let store = try PartialStore(
        at: directory, configuration, incarnation: incarnation, base: base, files: files, index: storeIndex)
      return StoreFromDifferencesBuilder(DifferenceImportState(store, index: index, contentID: contentID), term: term)
    } catch {
      base?.snapshot.close()
      throw .store(error)
    }
  }

  /// Frees the disk space of an unfinished import. Throws `locked` while it runs, and `alreadyExists` for a store.
  package static func discard(at directory: String, files: any FileLayer = HostFiles()) throws(StoreError) {
    guard (try? files.list(directory))?.isEmpty == false else { return }
    let folder = ImportDirectory(path: directory, files: files)
    let lock = try folder.lock()
    defer { lock.release() }
    try folder.clear()
  }

  /// The progress after the last call. Does not block.
  package var progress: DifferenceProgress { self.lastProgress.withLock { $0 } }

  /// Whether the last answer was added.
  package var isComplete: Bool { self.state.withLock { $0.isComplete } }

  /// The requests to send now. Call this at the start, and after each answer.
  package func nextRequests() throws(SnapshotImportError) -> [[UInt8]] {
    try self.withState { state throws(SnapshotImportError) in try state.nextRequests() }
  }

  /// Adds the answer to the oldest unanswered request.
  package func add(_ answer: [UInt8]) throws(SnapshotImportError) {
    try self.withState { state throws(SnapshotImportError) in try state.add(answer) }
  }

  /// Makes the directory a durable store. It shares its data files with the base. So the base must be closed before the
  /// new store is opened, and must never be opened again.
  ///
  /// - Parameter hardState: the member's present hard state, which must survive the replacement of its old store.
  package func finish(hardState: LogTermAndVote = LogTermAndVote()) throws(SnapshotImportError) {
    try self.withState { state throws(SnapshotImportError) in try state.finish(term: self.term, hardState: hardState) }
  }

  /// Saves the progress, and releases the directory and the base. May be called more than once.
  package func releaseDirectory() { self.state.withLock { $0.close() } }

  private func withState<Value: Sendable>(
    _ body: (inout DifferenceImportState) throws(SnapshotImportError) -> Value
  ) throws(SnapshotImportError) -> Value {
    try self.state.withLock { state throws(SnapshotImportError) in
      defer { self.lastProgress.withLock { [progress = state.progress] in $0 = progress } }
      return try body(&state)
    }
  }
}
