// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Traces
package import Transport
internal import Trust

/// The content of a message or answer.
public struct MessagePayload: Hashable, Sendable {
  /// The full name of a protobuf message, or another text that tells receivers how to read the bytes; at most 255
  /// bytes.
  public var typeName: String
  /// At most 1 MiB.
  public var bytes: [UInt8]

  public init(typeName: String = "", bytes: [UInt8]) {
    self.typeName = typeName
    self.bytes = bytes
  }
}

/// The context of a message, as stated by the sender. It is passed on without verification.
public struct MessageOrigin: Hashable, Sendable {
  /// The address of the sender's actor, see ``HostedService/actor``. Receivers can send messages there, even if the
  /// sender waits for no reply. Empty for none.
  public var actor: String
  /// The trace that the message belongs to: the `traceparent` of W3C Trace Context, version 00. Empty for none.
  public var traceParent: String

  public init(actor: String = "", traceParent: String = "") {
    self.actor = actor
    self.traceParent = traceParent
  }

  /// The context of messages that the current task sends. While a program handles a message, this is the program's own
  /// address and the trace of that message.
  @TaskLocal public static var current = MessageOrigin()

  /// The context of a message that is sent now.
  static func outgoing(_ trace: OutgoingTrace?) -> MessageOrigin {
    var origin = self.current
    origin.traceParent = self.traceparent(trace) ?? ""
    return origin
  }

  /// The trace of calls by the current task; nil for none.
  static func traceparent(_ trace: OutgoingTrace?) -> String? {
    let received = self.current.traceParent
    let known = received.isEmpty ? nil : received
    return trace.map { $0.traceparent(or: known) } ?? known
  }
}

/// A message to a service that this program hosts, or to the program's own address.
public struct ReceivedMessage: Hashable, Sendable {
  /// Empty for a message to the program's own address.
  public var service: String
  /// The path of the sender, verified by the process.
  public var sender: String
  /// The context of the message, as stated by the sender.
  public var origin: MessageOrigin
  public var payload: MessagePayload
  /// Whether the sender waits for a reply.
  public var isCall: Bool
  /// How long the sender waits for the reply, or how long the message is useful; nil for no limit.
  public var timeLeft: Duration?
}

/// The process that hosts a program's services.
public struct HostedService: Hashable, Sendable {
  /// The path of the process.
  public var process: String
  /// The address of this program, an actor at the process. Messages to it reach only this program, and files can be
  /// opened on its behalf. It changes when the services are hosted again.
  public var actor: String
}

/// Thrown by a service that refuses a call: the caller gets ``BlocktreeError/Reason/messageRefused``.
public struct MessageRefusal: Error, Hashable, Sendable {
  /// A text for people. The caller gets at most the first 1,000 bytes.
  public var reason: String

  public init(_ reason: String) { self.reason = reason }
}

extension Client {
  /// Calls a service that a program hosts, and waits for the answer. The call is handled at most once.
  ///
  /// The client asks the processes of the scope in turn whether they host the service, starting with those on this
  /// machine. It skips storage-only nodes. With `nearest`, the processes of the parent directories follow.
  ///
  /// - Parameters:
  ///   - scope: a directory for `contained`, any path for `nearest`.
  ///   - patience: how long to wait for the answer, at most ten minutes. The call does not wait for a missing service
  ///     to appear.
  /// - Throws: ``BlocktreeError``, with the reason ``BlocktreeError/Reason/noSuchService`` if no program hosts the
  ///   service; `mailboxFull`, `messageExpired`, `actorStopped` or `messageRefused`.
  public func call(
    _ service: String, _ kind: FindKind = .contained, scope: String, _ payload: MessagePayload,
    patience: Duration = .seconds(10)
  ) async throws -> MessagePayload {
    let milliseconds = Self.milliseconds(patience)
    let answer = try await self.callServiceHost(service, kind, scope, timeout: patience) { connection, scope, options in
      let request = Blocktree_V1_CallRequest.with {
        $0.scope = scope
        $0.service = service
        $0.payload = payload.message
        $0.timeoutMs = milliseconds
        if let origin = MessageOrigin.outgoing(self.core.shared.trace).message { $0.origin = origin }
      }
      return try await connection.messaging.call(request, options: options).payload
    }
    return MessagePayload(answer)
  }

  /// Sends a message to a service without waiting for an answer. When this returns, the program that hosts the service
  /// has received the message, but may not have handled it. Programs that do not confirm messages are an exception: see
  /// `Registration.confirms` in the schema.
  ///
  /// - Parameters:
  ///   - lifetime: how long the message is useful, at most ten minutes; nil for no limit.
  /// - Throws: the errors of `call`. After `messageExpired`, `actorStopped` and errors of the connection, the program
  ///   may have received the message.
  public func send(
    _ service: String, _ kind: FindKind = .contained, scope: String, _ payload: MessagePayload,
    lifetime: Duration? = nil
  ) async throws {
    let expiry = lifetime.map { ContinuousClock.now + $0 }
    try await self.callServiceHost(service, kind, scope, timeout: self.sendTimeout(lifetime)) {
      connection, scope, options in
      let request = Blocktree_V1_SendRequest.with {
        $0.scope = scope
        $0.service = service
        $0.payload = payload.message
        $0.timeoutMs = Self.milliseconds(until: expiry)
        if let origin = MessageOrigin.outgoing(self.core.shared.trace).message { $0.origin = origin }
      }
      _ = try await connection.messaging.send(request, options: options)
    }
  }

  /// Calls one program by its address: see ``HostedService/actor``.
  ///
  /// - Throws: the errors of `call(_:_:scope:_:patience:)`, and ``BlocktreeError/Reason/noSuchActor`` if it has ended.
  public func call(
    actor: String, _ payload: MessagePayload, patience: Duration = .seconds(10)
  ) async throws -> MessagePayload {
    let request = Blocktree_V1_CallRequest.with {
      $0.actor = actor
      $0.payload = payload.message
      $0.timeoutMs = Self.milliseconds(patience)
      if let origin = MessageOrigin.outgoing(self.core.shared.trace).message { $0.origin = origin }
    }
    return try await self.callNode(ActorAddressParser.process(of: actor), timeout: patience) {
      MessagePayload(try await $0.messaging.call(request, options: $1).payload)
    }
  }

  /// Sends a message to one particular program by its address; see `send(_:_:scope:_:lifetime:)`.
  public func send(actor: String, _ payload: MessagePayload, lifetime: Duration? = nil) async throws {
    let expiry = lifetime.map { ContinuousClock.now + $0 }
    try await self.callNode(ActorAddressParser.process(of: actor), timeout: self.sendTimeout(lifetime)) {
      connection, options in
      let request = Blocktree_V1_SendRequest.with {
        $0.actor = actor
        $0.payload = payload.message
        $0.timeoutMs = Self.milliseconds(until: expiry)
        if let origin = MessageOrigin.outgoing(self.core.shared.trace).message { $0.origin = origin }
      }
      _ = try await connection.messaging.send(request, options: options)
    }
  }

  /// Waits for the end of an actor: a hosted program or an open file. Returns at once if the actor does not exist.
  ///
  /// - Throws: if the actor's process cannot be reached, because its state is then unknown.
  public func waitForEnd(ofActor actor: String) async throws {
    let process = try ActorAddressParser.process(of: actor)
    var options = CallOptions.defaults
    options.timeout = Self.actorWatchCallTimeout + Self.timeoutMargin
    while true {
      let connection = try await self.processConnection(to: process)
      let request = Blocktree_V1_WatchActorsRequest.with {
        $0.actors = [actor]
        $0.waitMs = Self.milliseconds(Self.actorWatchCallTimeout)
      }
      do {
        let response: Blocktree_V1_WatchActorsResponse = try await self.core.shared.waiting(at: connection) {
          try await $0.messaging.watchActors(request, options: options)
        }
        if !response.ended.isEmpty { return }
      } catch {
        try Task.checkCancellation()
        let failure = try BlocktreeError(thrown: error)
        // Only the connection may have failed: ask again over a new one.
        guard failure.isTransient, !connection.isUsable else { throw failure }
      }
    }
  }

  private static let actorWatchCallTimeout = Duration.seconds(30)

  static func milliseconds(_ duration: Duration) -> UInt32 { UInt32(clamping: max(1, duration.wholeMilliseconds)) }

  /// The remaining time of a message, at least 1; 0 if it does not expire.
  static func milliseconds(until expiry: ContinuousClock.Instant?, at now: ContinuousClock.Instant = .now) -> UInt32 {
    expiry.map { self.milliseconds($0 - now) } ?? 0
  }

  /// Added to the process's own time limit, so that its answer arrives before the client gives up.
  static let timeoutMargin = Duration.seconds(2)
  /// The maximum number of directories searched for the nearest service.
  private static let serviceSearchDirectoriesMax = 64

  /// How long to wait until a program has received a message without a reply.
  func sendTimeout(_ lifetime: Duration?) -> Duration? { [lifetime, self.timeout].compactMap(\.self).min() }

  /// Sends a message to the nodes of a scope in turn, as long as they say that they do not host the service.
  ///
  /// - Parameters:
  ///   - timeout: the message's own. With ``timeoutMargin``, it also limits finding a node and connecting.
  ///   - sharesStream: whether `body` uses a session, and so needs no stream of its own.
  func callServiceHost<Answer: Sendable>(
    _ service: String, _ kind: FindKind, _ scope: String, timeout: Duration?, sharesStream: Bool = false,
    _ body: @Sendable (NodeConnection, String, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    var next = try self.treePath(scope)
    let deadline: ContinuousClock.Instant? = timeout.map { .now + $0 + Self.timeoutMargin }
    var finder: Client = self
    finder.timeout = self.sendTimeout(timeout.map { $0 + Self.timeoutMargin })
    // Processes that could not be reached. One of them may host the service.
    var missed: [FoundProcess] = []
    // Why a directory on the way could not be searched.
    var outage: BlocktreeError?
    for _ in 0..<Self.serviceSearchDirectoriesMax {
      let found: FoundProcesses
      do { found = try await finder.nodes(kind, of: next) } catch let error as BlocktreeError where kind == .nearest {
        guard let above = error.unreachableDirectory(onWayTo: next)?.parent else { throw error }
        if !error.isKeylessNode { outage = error }
        next = above.description
        continue
      }
      guard let directory = found.directory else { break }
      if kind == .contained { try found.requireNodeWithKeys() }
      var candidates: NodeCandidates = NodeCandidates(found.processes, self)
      defer { missed += candidates.missed }
      while let connection = try await candidates.next(until: deadline) {
        do {
          if sharesStream { return try await body(connection, directory, .defaults) }
          return try await self.call(over: connection, until: deadline) { try await body($0, directory, $1) }
        } catch {
          try Task.checkCancellation()
          let error = try BlocktreeError(thrown: error)
          let isUnserved: Bool = error.reason == .noSuchService || error.reason == .nodeRefused
          guard isUnserved || error.code == .unimplemented else { throw error }
        }
      }
      guard kind == .nearest, let parent = (try? TreePath(parsing: directory))?.parent else { break }
      next = parent.description
    }
    if let last = missed.last {
      self.forgetAddresses(of: missed)
      throw BlocktreeError(
        code: .unavailable, reason: .peerUnreachable, message: "cannot reach \(last.path)", retry: .elsewhere)
    }
    if let outage { throw outage }
    throw BlocktreeError(
      code: .notFound, reason: .noSuchService, message: "nobody hosts the service \(service) there",
      metadata: ["scope": scope])
  }

  /// Sends a message to one node. `timeout` is the message's own.
  func callNode<Answer>(
    _ node: String, timeout: Duration?, _ body: (NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    let deadline: ContinuousClock.Instant? = timeout.map { .now + $0 + Self.timeoutMargin }
    let connection: NodeConnection = try await self.connection(toNode: node, within: deadline.map { $0 - .now })
    do { return try await self.call(over: connection, until: deadline, body) } catch {
      throw try BlocktreeError(thrown: error)
    }
  }

  /// Connects to the node of an actor. An open connection needs no lookup, which could wait for another node.
  package func connection(toNode node: String, within limit: Duration?) async throws -> NodeConnection {
    let path: TreePath? = try? TreePath(parsing: node)
    if let path, let open = self.core.shared.pool.openConnection(toProcess: path) { return open.connection }
    return try await withTimeout(limit, throwing: BlocktreeError.unreachable(node: node)) {
      do { return try await self.processConnection(to: node) } catch let error as BlocktreeError
        where error.code == .notFound
      {
        // The node may be newer than the cached list.
        return try await self.processConnection(to: node, refresh: true)
      }
    }
  }

  private func call<Answer>(
    over connection: NodeConnection, until deadline: ContinuousClock.Instant?,
    _ body: (NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    try await self.core.shared.waiting(at: connection, timeout: deadline.map { $0 - .now }) { connection in
      var options: CallOptions = .defaults
      options.timeout = deadline.map { $0 - .now }
      if let left = options.timeout, left <= .zero { throw BlocktreeError.unreachable(node: "\(connection.peer.path)") }
      return try await body(connection, options)
    }
  }

  /// Connects to the process at a path.
  ///
  /// - Parameter refresh: whether to look up the process again instead of using cached addresses.
  func processConnection(to path: String, refresh: Bool = false) async throws -> NodeConnection {
    let path = try self.treePath(path)
    let parent = (try? TreePath(parsing: path))?.parent ?? .root
    let found = try await self.nodes(of: parent.description, refresh: refresh)
    guard let process = found.processes.first(where: { $0.path.utf8.elementsEqual(path.utf8) }) else {
      throw BlocktreeError(
        code: .notFound, reason: .peerUnreachable,
        message: "the node \(path) does not exist", metadata: ["path": path])
    }
    guard let connection = try await self.connection(to: process) else {
      self.forgetAddresses(of: [process])
      throw BlocktreeError.unreachable(node: path, cause: self.relayAnswer(about: path, at: process.addresses))
    }
    return connection
  }

  /// Drops the cached addresses of processes that could not be reached: they may have others by now.
  func forgetAddresses(of processes: [FoundProcess]) {
    for process in processes {
      if let path = try? TreePath(parsing: process.path) { self.core.shared.processSearchCache.drop(process: path) }
    }
  }

  /// Connects to a process; nil if it answers at none of its addresses.
  func connection(to process: FoundProcess) async throws -> NodeConnection? {
    guard let path = try? TreePath(parsing: process.path) else { return nil }
    do { return try await self.connect(to: path, published: process.addresses) } catch {
      try Task.checkCancellation()
      return nil
    }
  }

  func connect(to path: TreePath, published addresses: [String]) async throws -> NodeConnection {
    // Reuse any open connection to the process, even if it was opened differently or the addresses have changed.
    if let open = self.core.shared.pool.openConnection(toProcess: path) { return open.connection }
    let endpoints: [Profile.StartingPoint] = Profile.StartingPoint.all(
      of: path, published: addresses, known: self.core.clusters.flatMap(\.endpoints))
    return try await DialRace.connect(toAnyOf: endpoints, in: self.core.shared.pool).connection
  }

  // MARK: Hosting

  /// Hosts services at a process of a directory until the task is cancelled. If the process ends or cannot be reached,
  /// keeps trying the directory's processes.
  ///
  /// When the connection breaks, running handlers of calls are cancelled, because their answers cannot be delivered any
  /// more. Messages without a reply that were already received are all handled: running handlers continue, and the
  /// others begin once the services are hosted again.
  ///
  /// When the task is cancelled, running handlers of messages without a reply have ten seconds to finish before they
  /// are cancelled. Then the waiting messages are handled, and this function throws.
  ///
  /// - Parameters:
  ///   - services: may be empty, which needs no permission. The program then gets only messages to its own address.
  ///   - directory: the directory whose processes host the services. Callers find the services there.
  ///   - concurrency: how many messages are handled at the same time, 1 to 256. With more than one, messages can
  ///     overtake each other; ``host(_:in:attached:_:)`` keeps their order.
  ///   - attached: called with the location each time the services become reachable.
  ///   - handle: answers a message; the answer is ignored if the message is not a call. The caller gets the text of a
  ///     `MessageRefusal`. For other errors, the caller learns only that the call failed.
  /// - Throws: ``BlocktreeError`` if the caller may not host the services, or the directory does not exist or has
  ///   no node with keys at first; `CancellationError`.
  public func host(
    _ services: [String], in directory: String, concurrency: Int = 16,
    attached: @escaping @Sendable (HostedService) -> Void = { _ in },
    _ handle: @escaping @Sendable (ReceivedMessage) async throws -> MessagePayload
  ) async throws {
    try await self.host(services, in: directory, concurrency, from: MessageInbox(), attached: attached, handle)
  }

  /// Hosts services, and handles messages without a reply one at a time, in the order of their arrival.
  ///
  /// Calls run concurrently, up to 16 handlers in all. See ``host(_:in:concurrency:attached:_:)`` for the rest.
  public func host(
    _ services: [String], in directory: String, attached: @escaping @Sendable (HostedService) -> Void = { _ in },
    _ handle: @escaping @Sendable (ReceivedMessage) async throws -> MessagePayload
  ) async throws {
    try await self.host(services, in: directory, 16, from: MessageInbox(keepsOrder: true), attached: attached, handle)
  }

  private func host(
    _ services: [String], in directory: String, _ concurrency: Int, from inbox: MessageInbox,
    attached: @escaping @Sendable (HostedService) -> Void,
    _ handle: @escaping @Sendable (ReceivedMessage) async throws -> MessagePayload
  ) async throws {
    let handlers = MessageHandlers(of: inbox, countMax: min(max(1, concurrency), Self.messageHandlersMax)) {
      await Self.runHandler($0, at: inbox.actor, handle)
    }
    do {
      try await self.host(services, in: self.treePath(directory), concurrency, handlers, attached: attached)
    } catch {
      await handlers.finish()
      // Handle the waiting messages before leaving: their senders were told that they were received.
      await handlers.handleRemainingMessages()
      throw error
    }
  }

  /// Hosts services, and retries until an error cannot be solved by waiting.
  private func host(
    _ services: [String], in scope: String, _ concurrency: Int, _ handlers: MessageHandlers,
    attached: @escaping @Sendable (HostedService) -> Void
  ) async throws {
    var backoff = Self.hostBackoff
    var hasFoundProcess = false
    while true {
      let isAttached = Mutex(false)
      do {
        let found = try await self.nodes(of: scope, refresh: !hasFoundProcess)
        guard hasFoundProcess || found.processes.contains(where: { !$0.isProgram }) else {
          throw BlocktreeError(
            code: .notFound, reason: .peerUnreachable,
            message: "the directory has no node; host the service in a directory that has one",
            metadata: ["scope": scope])
        }
        if !hasFoundProcess { try found.requireNodeWithKeys() }
        hasFoundProcess = true
        var hasConnected = false
        defer { if !hasConnected { self.forgetAddresses(of: found.processes) } }
        var candidates: NodeCandidates = NodeCandidates(found.processes, self)
        while let connection = try await candidates.next(until: nil) {
          hasConnected = true
          let node: String = "\(connection.peer.path)"
          do {
            try await self.core.shared.monitor.watching(connection) {
              try await Self.host(services, concurrency, at: connection, handlers) { actor in
                isAttached.withLock { $0 = true }
                attached(HostedService(process: node, actor: actor))
              }
            }
          } catch {
            try Self.requireTransient(error)
          }
        }
      } catch let error as BlocktreeError where error.isOlderRelease && !hasFoundProcess {
        throw error
      } catch {
        try Self.requireTransient(error)
      }
      if isAttached.withLock({ $0 }) { backoff.reset() }
      try await backoff.sleep()
    }
  }

  /// Rethrows errors that a retry cannot solve: missing permission, a missing directory, or an invalid request.
  private static func requireTransient(_ error: any Error) throws {
    try Task.checkCancellation()
    let error = try BlocktreeError(thrown: error)
    switch error.code {
    case .permissionDenied, .invalidArgument, .notFound: throw error
    default: break
    }
  }

  private static let hostBackoff: Backoff = Backoff(from: .milliseconds(250), to: .seconds(4))

  /// Hosts services at one process until the stream to it ends.
  ///
  /// - Parameters:
  ///   - handlers: may still be handling messages of an earlier stream.
  ///   - attached: called with the address of the program.
  static func host(
    _ services: [String], _ concurrency: Int, at connection: NodeConnection, _ handlers: MessageHandlers,
    attached: @escaping @Sendable (String) -> Void
  ) async throws {
    let concurrency = max(1, concurrency)
    let registration = Blocktree_V1_AttachRequest.with {
      $0.registration.services = services
      $0.registration.concurrency = UInt32(clamping: concurrency)
      $0.registration.takesBatches = true
      $0.registration.confirms = true
    }
    let inbox = handlers.inbox
    inbox.prepareForNextStream()
    let replies = Outbox<FastCallReply>(countMax: concurrency)
    defer { replies.close() }
    handlers.begin(replies)
    do {
      try await connection.makeDirectCall(Blocktree_V1_RelayService.Method.Attach.descriptor) {
        ServiceHostingStream(registration, inbox, replies, attached: attached, $0)
      }
    } catch {
      await handlers.endStream()
      throw error
    }
    await handlers.endStream()
  }

  /// The maximum number of messages that a process lets a program handle at the same time.
  private static let messageHandlersMax = 256

  package static let payloadByteCountMax = 1 << 20
  private static let typeNameByteCountMax: Int = 255

  static func runHandler(
    _ message: FastMessage, at actor: String,
    _ handle: @Sendable (ReceivedMessage) async throws -> MessagePayload
  ) async -> FastCallReply.Answer? {
    let received = ReceivedMessage(
      service: message.service, sender: message.sender,
      origin: message.origin.map { MessageOrigin(actor: $0.actor, traceParent: $0.traceParent) } ?? MessageOrigin(),
      payload: MessagePayload(message.payload),
      isCall: message.call != 0,
      timeLeft: message.timeLeftMs == 0 ? nil : .milliseconds(Int64(message.timeLeftMs)))
    let origin = MessageOrigin(actor: actor, traceParent: received.origin.traceParent)
    guard received.isCall else {
      _ = try? await MessageOrigin.$current.withValue(origin) { try await handle(received) }
      return nil
    }
    do {
      let answer = try await MessageOrigin.$current.withValue(origin) { try await handle(received) }
      guard answer.bytes.count <= Self.payloadByteCountMax else { throw MessageRefusal("the answer is too large") }
      guard answer.typeName.utf8.count <= Self.typeNameByteCountMax else {
        throw MessageRefusal("the type name of the answer is too long")
      }
      return .payload(answer.plain)
    } catch let refusal as MessageRefusal {
      // A substring ends between two characters.
      return .refusal(String(Substring(refusal.reason.utf8.prefix(1_000))))
    } catch {
      return .refusal("")
    }
  }
}

extension MessageOrigin {
  /// Nil if both fields are empty.
  var plain: FastOrigin? {
    guard !self.actor.isEmpty || !self.traceParent.isEmpty else { return nil }
    return FastOrigin(actor: self.actor, traceParent: self.traceParent)
  }

  /// Nil if both fields are empty.
  var message: Blocktree_V1_Origin? {
    self.plain.map { origin in
      .with {
        $0.actor = origin.actor
        $0.traceParent = origin.traceParent
      }
    }
  }
}

extension MessagePayload {
  init(_ message: Blocktree_V1_Payload) {
    self.init(typeName: message.typeName, bytes: Array(message.data))
  }

  init(_ payload: FastPayload) { self.init(typeName: payload.typeName, bytes: payload.data) }

  var plain: FastPayload { FastPayload(typeName: self.typeName, data: self.bytes) }

  var message: Blocktree_V1_Payload {
    .with {
      $0.typeName = self.typeName
      $0.data = Data(self.bytes)
    }
  }
}

extension NodeConnection {
  var messaging: some Blocktree_V1_RelayService.ClientProtocol {
    Blocktree_V1_RelayService.Client(wrapping: self.client)
  }
}

extension BlocktreeError {
  /// The directory at or above a path whose nodes were all unreachable or refused, if that has caused this error.
  fileprivate func unreachableDirectory(onWayTo path: String) -> TreePath? {
    guard self.reason == .peerUnreachable || self.reason == .nodeRefused, let name = self.metadata["directory"],
      let directory = try? TreePath(parsing: name), let path = try? TreePath(parsing: path)
    else { return nil }
    return directory.isSameOrAncestor(of: path) ? directory : nil
  }

  static func unreachable(node: String, cause: String? = nil) -> BlocktreeError {
    BlocktreeError(
      code: .unavailable, reason: .peerUnreachable, message: "cannot reach \(node)" + (cause.map { ": \($0)" } ?? ""),
      metadata: ["path": node], retry: .elsewhere)
  }
}

extension BlocktreeError.Reason {
  /// No program hosts the service.
  public static let noSuchService = BlocktreeError.Reason(rawValue: "NO_SUCH_SERVICE")
  /// The queue of the program that hosts the service is full: try again in a moment.
  public static let mailboxFull = BlocktreeError.Reason(rawValue: "MAILBOX_FULL")
  /// No answer came in time. The message may have been handled.
  public static let messageExpired = BlocktreeError.Reason(rawValue: "MESSAGE_EXPIRED")
  /// The program ended or was disconnected before it answered. The message may have been handled.
  public static let actorStopped = BlocktreeError.Reason(rawValue: "ACTOR_STOPPED")
  /// The program refused the message. Metadata: `refusal`, its explanation.
  public static let messageRefused = BlocktreeError.Reason(rawValue: "MESSAGE_REFUSED")
}
