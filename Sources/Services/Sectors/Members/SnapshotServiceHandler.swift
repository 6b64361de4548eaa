// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import GRPCCore
internal import SectorStore
internal import Support
internal import SwiftProtobuf
internal import Transport
package import Trust

/// The gRPC service that receives snapshots from other members of the cluster.
///
/// Callers must be processes that the cluster admits, as for ``MemberServiceHandler``, and name the member that they
/// are. Everything runs on the connection's event loop, except the import, which has a thread of its own.
package struct SnapshotServiceHandler: Blocktree_V1_SnapshotService.SimpleServiceProtocol {
  /// Callbacks of this process that the handler needs. All run on event loops and must answer from memory.
  package struct Dependencies: Sendable {
    /// The identity of this process; nil if it is not serving. Must have a member id even if the process has no store.
    /// Called for each call.
    package var identity: @Sendable () -> MemberIdentity?
    /// Whether a process may send snapshots here. Called for each message too, because a stream may outlive a
    /// credential.
    package var admits: @Sendable (VerifiedCredential) -> Bool
    /// Refuses senders that name the id of another process.
    package var knownMembers: KnownMembers
    /// The ``SnapshotImporter`` for new snapshots; nil while none are accepted. Called for each call.
    package var inbox: @Sendable () -> SnapshotImporter?
    /// Refuses snapshots from a former incarnation of the cluster.
    package var incarnations: IncarnationGuard

    package init(
      identity: @escaping @Sendable () -> MemberIdentity?, admits: @escaping @Sendable (VerifiedCredential) -> Bool,
      knownMembers: KnownMembers, inbox: @escaping @Sendable () -> SnapshotImporter?, incarnations: IncarnationGuard
    ) {
      self.identity = identity
      self.admits = admits
      self.knownMembers = knownMembers
      self.inbox = inbox
      self.incarnations = incarnations
    }
  }

  private typealias Requests = RPCAsyncSequence<Blocktree_V1_InstallRequest, any Error>

  private let dependencies: Dependencies

  package init(_ configuration: Dependencies) { self.dependencies = configuration }

  package func install(
    request: RPCAsyncSequence<Blocktree_V1_InstallRequest, any Error>,
    response: RPCWriter<Blocktree_V1_InstallResponse>, context: ServerContext
  ) async throws {
    guard case .credential(let caller) = context.caller, caller.kind == .process, self.dependencies.admits(caller)
    else { throw MemberError.permissionDenied }
    try await race {
      try await self.install(request, response, from: caller)
    } against: {
      // End the stream when the server shuts down. Otherwise the shutdown would wait for it.
      try await context.cancellation.cancelled
      throw MemberError.notServing
    }
  }

  private func install(
    _ requests: Requests, _ response: RPCWriter<Blocktree_V1_InstallResponse>, from caller: VerifiedCredential
  ) async throws {
    var requests = requests.makeAsyncIterator()
    guard let first = try await requests.next(), first.hasHeader, first.items.isEmpty, first.itemByteCounts.isEmpty
    else { throw MemberError.invalid(field: "header") }
    let header = try self.verifiedHeader(first, caller)
    guard let inbox = self.dependencies.inbox() else { throw MemberError.notServing }
    let intake = try await inbox.begin(header)
    do {
      let queries = DifferenceQueries(
        intake: intake, response: response, isAdmitted: { self.dependencies.admits(caller) })
      let byteCount: UInt64 = try await queries.run(&requests)
      try await intake.createStore()
      // The store is complete now, even if the sender has disconnected and gets no answer.
      try? await response.write(.with { ($0.receivedByteCount, $0.installed) = (byteCount, true) })
    } catch {
      await intake.end()
      throw error
    }
    await intake.end()
    // Do this last: the process then ends its calls, and this one must be answered first.
    intake.reportInstalled()
  }

  /// Returns the header after checking its sender and receiver.
  private func verifiedHeader(
    _ request: Blocktree_V1_InstallRequest, _ caller: VerifiedCredential
  ) throws(MemberError) -> SnapshotHeader {
    let header = try SnapshotHeader(request.header)
    guard let identity = self.dependencies.identity() else { throw .notServing }
    guard header.generation == identity.generation else { throw .wrongGeneration(identity.generation) }
    try self.dependencies.incarnations.check(incarnation: header.incarnation, warrant: header.warrant)
    guard let own = identity.presentOrFutureMember else { throw .notServing }
    guard header.receiver == own else { throw .wrongMember(.receiver, expected: own) }
    try self.dependencies.knownMembers.check(sender: header.sender, at: caller.path, own: own)
    return header
  }
}
