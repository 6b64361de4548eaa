// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import FoundationEssentials
package import GRPCCore
package import Raft
package import SectorStore
private import Support
internal import SwiftProtobuf
internal import Transport
package import Trust

private import struct Synchronization.Atomic

/// The gRPC service through which members receive messages from other members. It passes each message to `callbacks` on
/// the event loop of its connection.
///
/// Callers must be processes that the cluster admits, identified by the verified certificate of their connection. A
/// stream names its sending member, and is refused if the caller is known as a different member. So one member cannot
/// impersonate another.
package struct MemberServiceHandler: Blocktree_V1_MemberService.SimpleServiceProtocol {
  /// Callbacks and data of this process that the handler needs. All functions run on event loops and must answer from
  /// memory.
  package struct Dependencies: Sendable {
    package var generation: UInt64
    /// The configuration of the store that receives the changes.
    package var store: StoreConfiguration
    /// The identity of this process; nil if it is not serving. Called for each call.
    package var identity: @Sendable () -> MemberIdentity?
    /// Whether a process may send messages here. Called for each message too, because a stream may outlive a
    /// credential.
    package var admits: @Sendable (VerifiedCredential) -> Bool
    /// A revision number: while it stays the same, so do the answers of ``admits``. If nil, `admits` is called every
    /// time.
    package var admissionRevision: (@Sendable () -> UInt64)?
    /// Refuses senders that name the id of another process.
    package var knownMembers: KnownMembers
    /// Refuses members of a former incarnation of the cluster.
    package var incarnations: IncarnationGuard
    /// Identifies this run of the process. Requests that the process stops if another one, which started earlier, runs
    /// as the same member.
    package var run: ProcessRun
    /// Lets the member at a path give up its damaged store; nil if this process is not a member yet. Unlike the other
    /// functions, this one may wait.
    package var release: (@Sendable (TreePath, MemberID?) async throws -> Void)?
    /// Checks an anonymous caller's claim that the cluster was restored. Neither argument is verified. May wait.
    package var checkRestore: (@Sendable (_ warrant: [UInt8], _ credentialFile: [UInt8]) async -> Void)?

    package init(
      generation: UInt64, store: StoreConfiguration, identity: @escaping @Sendable () -> MemberIdentity?,
      admits: @escaping @Sendable (VerifiedCredential) -> Bool, knownMembers: KnownMembers,
      incarnations: IncarnationGuard, run: ProcessRun
    ) {
      self.generation = generation
      self.store = store
      self.identity = identity
      self.admits = admits
      self.knownMembers = knownMembers
      self.incarnations = incarnations
      self.run = run
    }
  }

  /// The methods that the transport must serve as direct streams.
  package static let directMethods = [Blocktree_V1_MemberService.Method.Deliver.descriptor]

  private let dependencies: Dependencies
  let callbacks: MemberCallbacks
  private let budget = AppendAssemblyBudget()
  private let duplicateMemberDetector = SharedDuplicateMemberDetector()

  private final class SharedDuplicateMemberDetector: Sendable {
    let runs = Mutex(DuplicateMemberDetector())
  }

  package init(_ configuration: Dependencies, receiver: MemberCallbacks) {
    self.dependencies = configuration
    self.callbacks = receiver
  }

  /// Checks the caller's identity, and returns that of this process. Also detects that both run as the same member.
  package func introduce(
    request: Blocktree_V1_IntroduceRequest, context: ServerContext
  ) async throws -> Blocktree_V1_IntroduceResponse {
    if context.caller.credential == nil, !request.restoredCredential.isEmpty {
      await self.dependencies.checkRestore?(Array(request.caller.warrant), Array(request.restoredCredential))
    }
    _ = try self.caller(context)
    guard request.hasCaller else { throw MemberError.invalid(field: "caller") }
    let other = try MemberIdentity(request.caller)
    try self.check(generation: other.generation)
    try self.dependencies.incarnations.check(incarnation: other.incarnation.rawValue, warrant: other.warrant)
    guard let identity = self.dependencies.identity() else { throw MemberError.notServing }
    if let member = identity.presentOrFutureMember, other.presentOrFutureMember == member, other.run != identity.run {
      self.dependencies.run.stopIfEarlierDuplicate(other.run)
    }
    return .with { $0.member = .init(identity) }
  }

  /// Lets the calling member give up its damaged store, if the cluster can do without it.
  package func release(
    request: Blocktree_V1_ReleaseRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReleaseResponse {
    let caller = try self.caller(context)
    try self.check(generation: request.generation)
    guard let release = self.dependencies.release else { throw MemberError.notServing }
    try await release(caller.path, request.member == 0 ? nil : MemberID(request.member))
    return Blocktree_V1_ReleaseResponse()
  }

  package func deliver(
    request: RPCAsyncSequence<Blocktree_V1_DeliverRequest, any Error>, context: ServerContext
  ) async throws -> Blocktree_V1_DeliverResponse {
    let (caller, count) = (try self.caller(context), IncomingMemberStream.DeliveredMessageCount())
    try await context.directStream.run { IncomingMemberStream(self, caller, count, $0) }
    return .with { $0.messages = count.value.load(ordering: .relaxed) }
  }

  // MARK: For the streams

  /// Creates the assembler for the messages of a new stream.
  func makeAssembler() -> MemberMessageAssembler {
    MemberMessageAssembler(self.dependencies.store, budget: self.budget)
  }

  /// Throws unless the process may still send messages here. Also throws if another process runs as the same member and
  /// started earlier.
  ///
  /// - Parameter admission: the revision at which the process was last admitted. Updated for the next call.
  func requireAdmission(
    _ caller: VerifiedCredential, admission: inout UInt64?, run: UInt64, of member: MemberID
  ) throws(MemberError) {
    // Read the revision first: a change made meanwhile then applies to the next message.
    let present = self.dependencies.admissionRevision?()
    if present == nil || present != admission {
      guard self.dependencies.admits(caller) else { throw .permissionDenied }
      admission = present
    }
    let now = ContinuousClock.now
    guard self.duplicateMemberDetector.runs.withLock({ $0.acceptsUnlessLaterDuplicate(run, of: member, at: now) })
    else { throw .runsTwice }
  }

  /// Throws if the sender's log lacks a committed entry that the sender has acknowledged.
  func requireAcknowledgedEntries(_ header: Blocktree_V1_DeliverHeader, of member: MemberID) throws(MemberError) {
    let last: LogPosition = LogPosition(index: Raft.LogIndex(header.lastLogIndex), term: Term(header.lastLogTerm))
    if let position = self.callbacks.checkStream(member, header.run, last) { throw .rolledBack(lacking: position) }
  }

  private func caller(_ context: ServerContext) throws(MemberError) -> VerifiedCredential {
    guard case .credential(let credential) = context.caller, credential.kind == .process,
      self.dependencies.admits(credential)
    else { throw .permissionDenied }
    return credential
  }

  private func check(generation: UInt64) throws(MemberError) {
    guard generation == self.dependencies.generation else { throw .wrongGeneration(self.dependencies.generation) }
  }

  /// Returns the sending member after checking sender and receiver in the header.
  func verifiedSender(
    _ header: Blocktree_V1_DeliverHeader, _ caller: VerifiedCredential
  ) throws(MemberError) -> MemberID {
    try self.check(generation: header.generation)
    try self.dependencies.incarnations.check(
      incarnation: header.incarnation, warrant: MemberIdentity.warrant(header.warrant))
    guard header.sender != 0 else { throw .invalid(field: "sender") }
    guard header.receiver != 0 else { throw .invalid(field: "receiver") }
    guard let own = self.dependencies.identity()?.presentOrFutureMember else { throw .notServing }
    guard header.receiver == own.rawValue else { throw .wrongMember(.receiver, expected: own) }
    let sender = MemberID(header.sender)
    try self.dependencies.knownMembers.check(sender: sender, at: caller.path, own: own)
    return sender
  }
}
