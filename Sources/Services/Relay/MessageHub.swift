// SPDX-License-Identifier: Apache-2.0

package import Actors
internal import Support
package import Trust

/// The services that programs host at one process, and the messages to them.
///
/// Each program is an actor in a group for each service that it hosts. The owner of a hub must call ``end()``.
package final class MessageHub: Sendable {
  private struct State: StateWithWaiters {
    var groups: [Service: BalancedActorGroup<MailboxMessage>] = [:]
    var attachedPrograms: [ActorRef<MailboxMessage>: AttachedProgram] = [:]
    var programs: [ObjectIdentifier: Program] = [:]
    var hasEnded = false
    /// Callers of ``waitUntilEnding()``.
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0
  }

  /// An attached program.
  private struct AttachedProgram {
    let program: Program
    /// The capacity of the program's mailbox, which senders share.
    let mailboxLimit: SharedLimit
  }

  /// The directory of the process's credential. Clients address the services by this directory.
  package let processDirectory: TreePath
  /// The actors of the process: attached programs, and actors of other modules. They end with the hub.
  package let runtime: ActorRuntime
  private let state = Mutex(State())
  private let calls: RunningCalls = RunningCalls()
  /// Limits that principals share at this process: attached programs, memory for messages
  /// in flight, and actors whose end is awaited.
  private let programLimit = SharedLimit(MessageLimits.programsMax, ownMax: MessageLimits.programsOfPrincipalMax)
  private let memoryLimit = SharedLimit(MessageLimits.memoryByteCountMax)
  private let watchLimit = SharedLimit(MessageLimits.awaitedActorsMax)

  /// - Parameters:
  ///   - process: the path of the process.
  ///   - executor: runs the actors. Use the thread of the connections: a hop between threads costs more than the rest
  ///     of a message's handling. Nil for Swift's global executor.
  package init(process: TreePath, executor: (any TaskExecutor)? = nil) {
    self.processDirectory = process.parent ?? .root
    self.runtime = ActorRuntime(process: process.description, executor: executor)
  }

  /// Ends all programs, and returns when all actors have ended.
  package func end() async {
    let (programs, waiters) = self.state.withLock { state in
      state.hasEnded = true
      defer { state.waiters = [:] }
      return (Array(state.programs.values), Array(state.waiters.values))
    }
    for program in programs { program.end() }
    for waiter in waiters { waiter.resume() }
    await self.runtime.shutdown()
  }

  /// Lets the running calls finish. Call this before ``end()``.
  package func drain(within gracePeriod: Duration) async { await self.calls.drain(within: gracePeriod) }

  /// Returns as soon as the hub begins to end, or the task is cancelled. Programs may still be attached then.
  package func waitUntilEnding() async { await self.state.wait { $0.hasEnded } }

  /// The services that are hosted now, sorted by name.
  package var services: [Service] { self.state.withLock { $0.groups.keys.sorted() } }

  /// The programs that host a service now.
  func programs(hosting service: Service) -> [ActorRef<MailboxMessage>] {
    self.state.withLock { $0.groups[service] }?.members ?? []
  }

  // MARK: Programs

  /// Hosts services while `body` runs.
  ///
  /// - Parameters:
  ///   - mayUseReserve: whether the principal may use the capacity reserved for operators of the domain.
  ///   - concurrency: calls that the program handles at a time.
  ///   - confirms: whether the program confirms messages that need no answer; see
  ///     ``ProgramAttachment/confirm(received:refused:)``.
  ///   - hand: passes one message to the program. A thrown error ends the program.
  ///   - handNow: passes several messages that need no answer, if the program can take all of them immediately;
  ///     otherwise passes none and returns false. It must not block.
  ///   - body: gets the attachment, which accepts replies and confirmations. It must return when ``waitUntilEnding()``
  ///     returns.
  /// - Throws: `limitReached`; `stopped` when the hub has ended.
  package func withAttachedProgram<Result>(
    _ services: [Service], of principal: TreePath, mayUseReserve: Bool = false, concurrency: Int,
    confirms: Bool = false,
    hand: @escaping @Sendable (IncomingMessage, UInt64) async throws -> Void,
    handNow: @escaping @Sendable ([IncomingMessage]) -> Bool = { _ in false },
    _ body: (ProgramAttachment) async throws -> Result
  ) async throws -> Result {
    let program = Program(concurrency: concurrency, confirms: confirms, hand: hand, handNow: handNow)
    guard let place = self.programLimit.reserve(for: principal, mayUseReserve: mayUseReserve) else {
      throw MessageError.limitReached("programs", limit: MessageLimits.programsMax)
    }
    defer { withExtendedLifetime(place) {} }
    try self.registerUnlessEnded(program)
    defer { self.end(program) }
    let options = ActorOptions(mailboxCountMax: MessageLimits.mailboxMessageCountMax, waitingSenderCountMax: 1)
    let actor: ActorRef<MailboxMessage>
    do { actor = try self.runtime.spawn(options, make: { ProgramActor(attachedProgram: program) }) } catch {
      throw MessageError.stopped
    }
    try self.joinGroups(actor, program, services)
    defer {
      self.leaveGroups(actor, services)
      actor.stop()
    }
    return try await body(ProgramAttachment(address: actor.address, program: program))
  }

  private func registerUnlessEnded(_ program: Program) throws(MessageError) {
    let hasEnded = self.state.withLock { state in
      if !state.hasEnded { state.programs[ObjectIdentifier(program)] = program }
      return state.hasEnded
    }
    if hasEnded { throw .stopped }
  }

  private func end(_ program: Program) {
    self.state.withLock { $0.programs[ObjectIdentifier(program)] = nil }
    program.end()
  }

  private func joinGroups(
    _ actor: ActorRef<MailboxMessage>, _ program: Program, _ services: [Service]
  ) throws(MessageError) {
    let isFull = self.state.withLock { state -> Bool in
      state.attachedPrograms[actor] = AttachedProgram(
        program: program, mailboxLimit: SharedLimit(MessageLimits.mailboxMessageCountMax))
      for service in services {
        let group = state.groups[service] ?? BalancedActorGroup(in: self.runtime)
        do { try group.join(actor) } catch { return true }
        state.groups[service] = group
      }
      return false
    }
    if isFull {
      self.leaveGroups(actor, services)
      throw .limitReached("programs", limit: self.runtime.limits.groupMemberCountMax)
    }
  }

  private func leaveGroups(_ actor: ActorRef<MailboxMessage>, _ services: [Service]) {
    self.state.withLock { state in
      state.attachedPrograms[actor] = nil
      for service in services {
        state.groups[service]?.leave(actor)
        if state.groups[service]?.members.isEmpty ?? false { state.groups[service] = nil }
      }
    }
  }

  // MARK: Messages

  /// The programs that may get a message, in the order in which to try them.
  func receivers(_ destination: MessageDestination) throws(MessageError) -> [ActorRef<MailboxMessage>] {
    switch destination {
    case .service(let service, let scope):
      // Services of other directories are not hosted here.
      guard scope == self.processDirectory, !self.calls.refusesNewOnes,
        let group = self.state.withLock({ $0.groups[service] })
      else {
        throw .noSuchService
      }
      return group.membersInOfferOrder
    case .actor(let address):
      try self.requireLocal(address)
      guard let actor = self.runtime.actor(at: address) else { throw .noSuchActor }
      // Only programs accept these messages.
      guard let program = actor.taking(MailboxMessage.self) else { throw .refused("") }
      return [program]
    case .host(let address, let service, let scope):
      guard scope == self.processDirectory else { throw .noSuchService }
      try self.requireLocal(address)
      return self.programs(hosting: service).filter { $0.address == address }
    }
  }

  private func isLocal(_ address: ActorAddress) -> Bool {
    address.processPath.utf8.elementsEqual(self.runtime.processPath.utf8)
  }

  /// Another node's actor is unreachable from this hub, but it may be alive.
  private func requireLocal(_ address: ActorAddress) throws(MessageError) {
    if self.isLocal(address) { return }
    throw (try? TreePath(parsing: address.processPath)).map { .unreachable($0) } ?? .noSuchActor
  }

  /// The program that gets a message.
  struct Receiver {
    let actor: ActorRef<MailboxMessage>
    /// Whether the program confirms messages that need no answer.
    let confirms: Bool
    /// The message's reserved room in the mailbox.
    let place: SharedLimit.Reservation
  }

  /// The program of an actor; nil when it has detached.
  func program(of actor: ActorRef<MailboxMessage>) -> Program? {
    self.state.withLock { $0.attachedPrograms[actor]?.program }
  }

  /// Chooses the first running program whose mailbox has room for another message of this sender, and reserves that
  /// room.
  func reserveReceiver(
    _ destination: MessageDestination, from sender: MessageSenderIdentity
  ) throws(MessageError) -> Receiver {
    var failure = destination.notFoundError
    for actor in try self.receivers(destination) where !actor.isEndingOrEnded {
      guard let host = self.state.withLock({ $0.attachedPrograms[actor] }) else { continue }
      if let place = host.mailboxLimit.reserve(for: sender.path, mayUseReserve: sender.mayUseReserve) {
        return Receiver(actor: actor, confirms: host.program.confirmsMessages, place: place)
      }
      failure = .mailboxFull
    }
    throw failure
  }

  /// Reserves memory for messages from their sender's share; nil if the sender gets no more.
  func reserveMemory(_ byteCount: Int, for sender: MessageSenderIdentity) -> SharedLimit.Reservation? {
    self.memoryLimit.reserve(byteCount, for: sender.path, mayUseReserve: sender.mayUseReserve)
  }

  func makeMessage(
    _ destination: MessageDestination, from sender: MessageSenderIdentity, _ payload: MessagePayload,
    until deadline: ContinuousClock.Instant?
  ) throws(MessageError) -> IncomingMessage {
    let byteCount = payload.data.count + MessageLimits.overheadByteCount
    guard let memory = self.reserveMemory(byteCount, for: sender) else { throw .mailboxFull }
    return IncomingMessage(
      service: destination.service, sender: sender, payload: payload, deadline: deadline, memory: memory)
  }

  /// Calls a program, chosen by service or by address, and waits for the answer.
  ///
  /// - Throws: `MessageError`; `CancellationError`.
  package func call(
    _ destination: MessageDestination, from sender: MessageSenderIdentity, _ payload: MessagePayload,
    within patience: Duration
  ) async throws -> MessagePayload {
    let receiver = try self.reserveReceiver(destination, from: sender)
    let message = try self.makeMessage(destination, from: sender, payload, until: .now + patience)
    let ticket: RunningCalls.Ticket = self.calls.begin()
    defer { self.calls.end(ticket) }
    let result: Result<ProgramReply, AskError>
    do throws(AskError) {
      result = .success(
        try await receiver.actor.ask(message, within: patience) { MailboxMessage.call($0, receiver.place) })
    } catch .cancelled {
      throw CancellationError()
    } catch {
      result = .failure(error)
    }
    return try Self.payloadResult(result, of: destination).get()
  }

  /// Calls a program, and passes the answer to a closure instead of waiting.
  ///
  /// - Parameter handle: called once with the answer, on any thread, possibly before this returns. It must not block.
  func startCall(
    _ destination: MessageDestination, from sender: MessageSenderIdentity, _ payload: MessagePayload,
    within patience: Duration,
    then handle: @escaping @Sendable (Result<MessagePayload, MessageError>) -> Void
  ) {
    do throws(MessageError) {
      let receiver = try self.reserveReceiver(destination, from: sender)
      let message = try self.makeMessage(destination, from: sender, payload, until: .now + patience)
      let ticket: RunningCalls.Ticket = self.calls.begin()
      receiver.actor.ask(message, within: patience, as: { MailboxMessage.call($0, receiver.place) }) { [calls] in
        handle(Self.payloadResult($0, of: destination))
        calls.end(ticket)
      }
    } catch {
      handle(.failure(error))
    }
  }

  private static func payloadResult(
    _ result: Result<ProgramReply, AskError>, of destination: MessageDestination
  ) -> Result<MessagePayload, MessageError> {
    switch result {
    case .success(.payload(let payload)): .success(payload)
    case .success(.refusal(let why)): .failure(.refused(why))
    case .failure(let error): .failure(MessageError(error, of: destination))
    }
  }

  // MARK: Watching

  /// Waits until at least one of the actors has ended, or the timeout has passed.
  ///
  /// - Parameters:
  ///   - patience: the timeout; zero to return at once.
  ///   - sender: the principal that asks.
  /// - Returns: the actors that have ended; none after a timeout.
  /// - Throws: `foreignActor`; `limitReached` when too many actors are awaited already.
  package func waitUntilAnyEnded(
    _ addresses: [ActorAddress], within patience: Duration, for sender: MessageSenderIdentity
  ) async throws(MessageError) -> [ActorAddress] {
    if let foreign = addresses.first(where: { !self.isLocal($0) }) { throw .foreignActor(node: foreign.processPath) }
    func endedActors() -> [ActorAddress] { addresses.filter { self.runtime.actor(at: $0) == nil } }
    let actors = addresses.compactMap { self.runtime.actor(at: $0) }
    if patience <= .zero || actors.count < addresses.count { return endedActors() }
    guard let watch = self.watchLimit.reserve(actors.count, for: sender.path, mayUseReserve: sender.mayUseReserve)
    else {
      throw .limitReached("actors", limit: MessageLimits.awaitedActorsMax)
    }
    defer { withExtendedLifetime(watch) {} }
    await withTaskGroup(of: Void.self) { group in
      for actor in actors { group.addTask { try? await actor.waitForEnd() } }
      group.addTask { try? await Task.sleep(for: patience) }
      await group.next()
      group.cancelAll()
    }
    return endedActors()
  }
}

/// The destination of a message.
package enum MessageDestination: Hashable, Sendable {
  /// Any program that hosts the service in this directory.
  case service(Service, in: TreePath)
  /// One attached program.
  case actor(ActorAddress)
  /// One attached program, as a host of the service in this directory.
  case host(ActorAddress, of: Service, in: TreePath)

  var service: Service? {
    switch self {
    case .service(let service, _), .host(_, let service, _): service
    case .actor: nil
    }
  }

  /// The error when no program matches.
  var notFoundError: MessageError { if case .service = self { .noSuchService } else { .noSuchActor } }
}

/// An attached program. The code that handles its stream passes on the program's replies and confirmations here.
package struct ProgramAttachment: Sendable {
  /// The address of the program's actor.
  package let address: ActorAddress
  fileprivate let program: Program

  /// Accepts a reply. Ignored if the caller has given up.
  package func reply(_ reply: ProgramReply, to call: UInt64) { self.program.reply(reply, to: call) }

  /// Settles the oldest unconfirmed messages that need no answer: the program has received the first `received` ones,
  /// and dropped the next `refused` ones for lack of room.
  ///
  /// - Throws: `MessageError.invalid` if fewer messages are unconfirmed, or the program does not confirm messages.
  package func confirm(received: Int, refused: Int) throws(MessageError) {
    try self.program.confirm(received: received, refused: refused)
  }
}
