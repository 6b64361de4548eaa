// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
package import Raft
package import SectorStore
internal import SwiftProtobuf
package import Transport

private import struct Synchronization.Atomic

/// Sends a snapshot to another member.
package enum SnapshotSender {
  /// Sends the snapshot over a new connection. On return, the receiver has a new store with it on disk.
  ///
  /// The receiver gets only the data that it asks for, so data from an earlier attempt is not sent again. Retry after a
  /// temporary error, and keep the snapshot open meanwhile; this function does not close it. The snapshot is read on
  /// threads of the store. Cancellation closes the connection.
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
        try await writer.write(.with { $0.header = .init(header) })
        try await differences.write(to: writer)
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
}
