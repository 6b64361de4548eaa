// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
package import Raft
package import SectorStore
internal import SwiftProtobuf
package import Transport
internal import Trust

private import struct Synchronization.Atomic

/// Sends a snapshot to another member.
package enum SnapshotSender {
  /// Encoded items of the snapshot, and the position of the next page; nil after the last.
  private struct Page: Sendable {
    var items: [[UInt8]]
    var next: SnapshotCursor?
  }

  /// Sends the snapshot over a new connection. On return, the receiver has a new store with it on disk.
  ///
  /// A receiver that accepts differences gets only the data that it asks for. Other receivers get all items.
  ///
  /// Items that the receiver has from an earlier attempt with the same snapshot (same index and term) are not sent
  /// again. So retry after a temporary error, and keep the snapshot open meanwhile; this function does not close it.
  /// The snapshot is read one piece of ``SnapshotLimits/diskBatchByteCount`` ahead, on threads of the store.
  /// Cancellation closes the connection.
  ///
  /// An open snapshot keeps the store from reusing disk space. So the transfer fails if the receiver acknowledges
  /// nothing for a while, for example because its disk hangs: it would still answer pings.
  ///
  /// - Parameters:
  ///   - store: the store of the snapshot.
  ///   - member: this member.
  ///   - incarnation: the store's incarnation.
  ///   - dialer: should have the limits of ``MemberLimits/transport(_:)``, to detect an unresponsive peer soon.
  ///   - stallTimeout: how long to wait for the next acknowledgement.
  ///   - heal: heals a damaged block in this store, and returns whether another attempt may heal more. If the block
  ///     stays damaged, the receiver gets a ``LostBlockPlaceholder``, and can repair the block later.
  ///   - progress: called on the connection's event loop after each answer of the receiver. Must not block.
  /// - Throws: `StoreError` for a failure of this store; `ConnectionError` if no address of the peer answers correctly;
  ///   `StatusDetails` for an error of the receiver or a broken connection, with `deadlineExceeded` if the receiver
  ///   stalled; `MemberError.invalid` for invalid answers; `CancellationError`.
  package static func send(
    _ snapshot: StoreSnapshot, of store: SectorStore, from member: MemberID,
    incarnation: ClusterIncarnation = .first,
    generation: UInt64, to peer: MemberPeer, dialer: Dialer, stallTimeout: Duration = SnapshotLimits.stallTimeout,
    heal: @escaping @Sendable (DamagePlace) async -> Bool = { _ in false },
    progress: @escaping @Sendable (SnapshotProgress) -> Void = { _ in }
  ) async throws {
    let header = SnapshotHeader(
      generation: generation, sender: member, receiver: peer.id, sectorSize: store.configuration.sectorSize,
      index: snapshot.index, term: snapshot.term, incarnation: incarnation)
    let connection = try await self.dial(peer, dialer)
    let watch = StalledClientDetector()
    let hasStalled: Atomic<Bool> = Atomic(false)
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { await connection.run() }
      tasks.addTask { @Sendable in
        try await watch.waitUntilIdle(stallTimeout)
        hasStalled.store(true, ordering: .releasing)
        connection.close()
      }
      defer {
        connection.close()
        tasks.cancelAll()
      }
      do {
        try await connection.onEventLoop {
          try await watch.waiting {
            try await self.send(snapshot, header, store, over: connection, watch, heal, progress)
          }
        }
      } catch {
        guard !Task.isCancelled, hasStalled.load(ordering: .acquiring) else { throw error }
        throw StatusDetails(code: .deadlineExceeded, message: "The member acknowledges nothing.")
      }
    }
  }

  private static func dial(_ peer: MemberPeer, _ dialer: Dialer) async throws -> NodeConnection {
    var failure = ConnectionError.closed
    for address in peer.addresses {
      do throws(ConnectionError) {
        return try await dialer.dial(address, expecting: peer.path)
      } catch {
        failure = error
      }
      try Task.checkCancellation()
    }
    throw failure
  }

  /// Sends the snapshot over an open connection, on its event loop.
  private static func send(
    _ snapshot: StoreSnapshot, _ header: SnapshotHeader, _ store: SectorStore, over connection: NodeConnection,
    _ watch: StalledClientDetector, _ heal: @escaping @Sendable (DamagePlace) async -> Bool,
    _ progress: @escaping @Sendable (SnapshotProgress) -> Void
  ) async throws {
    let flow = SnapshotFlowControl()
    let differences = DifferenceAnswers(snapshot, of: store, flow, heal: heal)
    let client = Blocktree_V1_SnapshotService.Client(wrapping: connection.client)
    do {
      try await client.install { writer in
        try await writer.write(
          .with {
            $0.header = .init(header)
            $0.header.offersDifferences = true
          })
        let start = try await flow.waitForResumePosition()
        if flow.isByDifferences { return try await differences.write(to: writer) }
        try await self.write(snapshot, after: start, store, flow, watch, heal, to: writer)
      } onResponse: { response in
        for try await message in response.messages {
          progress(try flow.receive(message))
          watch.noteActivity()
          try await differences.receive(message)
        }
      }
    } catch {
      // If this store could not be read, report that: the stream's own error is only a consequence.
      if let failure = flow.readFailure { throw failure }
      try Task.checkCancellation()
      if let error = error as? MemberError { throw error }
      throw StatusDetails(describing: error)
    }
    guard flow.isInstalled else {
      throw StatusDetails(code: .unavailable, message: "The member ended the stream.")
    }
  }

  private static func write(
    _ snapshot: StoreSnapshot, after start: SnapshotCursor?, _ store: SectorStore, _ flow: SnapshotFlowControl,
    _ watch: StalledClientDetector, _ heal: @escaping @Sendable (DamagePlace) async -> Bool,
    to writer: RPCWriter<Blocktree_V1_InstallRequest>
  ) async throws {
    var page = try await self.readPage(snapshot, store, flow, watch, heal, after: start)
    while true {
      let next = page.next
      // Read the next page from disk while this one is sent.
      async let following = next == nil ? nil : self.readPage(snapshot, store, flow, watch, heal, after: next)
      var requests = SnapshotInstallRequestBuilder(page.items)
      while let request = requests.next() {
        try await flow.waitToSend(request.items.count, isLast: next == nil && requests.isAtEnd)
        try await writer.write(request)
      }
      guard let following = try await following else { break }
      page = following
    }
    flow.end()
  }

  private static func readPage(
    _ snapshot: StoreSnapshot, _ store: SectorStore, _ flow: SnapshotFlowControl,
    _ watch: StalledClientDetector, _ heal: @escaping @Sendable (DamagePlace) async -> Bool,
    after cursor: SnapshotCursor?
  ) async throws(StoreError) -> Page {
    do throws(StoreError) {
      return try await ReadHealing.readHealing(heal) { (lostGroups) throws(StoreError) in
        try await store.runOnReaderThread { () throws(StoreError) in
          let (items, next) = try watch.working { () throws(StoreError) in
            try snapshot.items(after: cursor, byteCountMax: SnapshotLimits.diskBatchByteCount, lostGroups: lostGroups)
          }
          return Page(items: items.map { $0.encoded() }, next: next)
        }
      }
    } catch {
      flow.recordReadFailure(error)
      throw error
    }
  }
}
