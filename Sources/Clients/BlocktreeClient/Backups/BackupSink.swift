// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Synchronization
internal import Trust

/// Receives the pieces of one backup, and writes those that the store does not have.
final class BackupSink: Sendable {
  private let location: any BackupLocation
  private let state: Mutex<State>
  private let reportProcessedBytes: (@Sendable (UInt64) -> Void)?

  private struct State {
    /// Pieces that are stored or being written.
    var known: Set<Digest32>
    var list = BackupPieceListBuilder()
    var lists: [BackupPiece] = []
    var newByteCount: UInt64 = 0
    var byteCount: UInt64 = 0
  }

  /// Number of concurrent writes. Each waits for a disk or a network.
  private static let writersMax = 8

  /// - Parameters:
  ///   - known: the pieces that are completely stored.
  ///   - progress: called with the number of bytes of the backup that were processed.
  init(_ place: any BackupLocation, known: Set<Digest32>, progress: (@Sendable (UInt64) -> Void)?) {
    self.location = place
    self.reportProcessedBytes = progress
    self.state = Mutex(State(known: known))
  }

  /// Size of the pieces that the store did not have before this backup.
  var newByteCount: UInt64 { self.state.withLock { $0.newByteCount } }

  /// Registers the next pieces of the backup, in order.
  ///
  /// - Returns: for each piece, whether its bytes are needed.
  func registerAndReportMissing(_ pieces: [BackupPiece]) async throws -> [Bool] {
    let (wanted, lists) = self.state.withLock { state in
      var lists: [[UInt8]] = []
      let wanted = pieces.map { piece in
        if let list = state.list.add(piece) { lists.append(list) }
        state.byteCount += UInt64(piece.byteCount)
        return state.known.insert(piece.digest).inserted
      }
      return (wanted, lists)
    }
    for list in lists { try await self.write(list: list) }
    self.reportProcessedBytes?(self.state.withLock { $0.byteCount })
    return wanted
  }

  private func write(list: [UInt8]) async throws {
    guard let piece = BackupPiece(of: list) else { return }
    let isNew = self.state.withLock { state in
      state.lists.append(piece)
      return state.known.insert(piece.digest).inserted
    }
    if isNew { try await self.write([(piece, list)]) }
  }

  /// Writes pieces that were needed.
  func write(_ pieces: [(BackupPiece, [UInt8])]) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for (index, (piece, bytes)) in pieces.enumerated() {
        if index >= Self.writersMax { try await tasks.next() }
        tasks.addTask { try await self.location.write(bytes, to: StoredBackup.relativePath(of: piece)) }
      }
      try await tasks.waitForAll()
    }
    self.state.withLock { $0.newByteCount += pieces.reduce(0) { $0 + UInt64($1.0.byteCount) } }
  }

  /// Ends the last list, and returns the pieces that contain the lists.
  func finishLists() async throws -> [BackupPiece] {
    if let last = self.state.withLock({ $0.list.finish() }) { try await self.write(list: last) }
    return self.state.withLock { $0.lists }
  }
}
