// SPDX-License-Identifier: Apache-2.0

internal import Actors
package import BlocktreeSchema
package import GRPCCore
internal import Support
internal import SwiftProtobuf
package import Traces
internal import Transport
package import Trust

/// The gRPC relay service, which delivers messages.
package struct MessageRelayServiceHandler: Blocktree_V1_RelayService.SimpleServiceProtocol {
  /// Checks the permissions of callers.
  package struct MessagePermissions: Sendable {
    /// Whether the tree has this credential with this key, as far as this process knows.
    package let confirms: @Sendable (VerifiedCredential) -> Bool
    /// Whether a credential was removed or replaced. Unlike the opposite of `confirms`, false while that is unknown.
    let isRemoved: @Sendable (VerifiedCredential) async -> Bool
    /// Whether a principal may host a service here. Throws if this cannot be determined now.
    package let mayHost: @Sendable (VerifiedCredential, Service) async throws -> Bool
    /// Whether a principal may use the capacity reserved for operators of the domain.
    package let mayUseReserve: @Sendable (VerifiedCredential) -> Bool

    package init(
      confirms: @escaping @Sendable (VerifiedCredential) -> Bool,
      isRemoved: @escaping @Sendable (VerifiedCredential) async -> Bool = { _ in false },
      mayHost: @escaping @Sendable (VerifiedCredential, Service) async throws -> Bool,
      mayUseReserve: @escaping @Sendable (VerifiedCredential) -> Bool = { _ in false }
    ) {
      self.confirms = confirms
      self.isRemoved = isRemoved
      self.mayHost = mayHost
      self.mayUseReserve = mayUseReserve
    }

    /// Returns when a principal was removed or may no longer host one of the services, or the task is cancelled. While
    /// this cannot be determined, the permission remains.
    func waitForLostPermission(
      _ services: [Service], by host: VerifiedCredential,
      lookingEvery interval: Duration = MessageLimits.permissionCheckInterval
    ) async {
      while (try? await Task.sleep(for: interval)) != nil {
        if await self.isRemoved(host) { return }
        for service in services {
          if let mayHost = try? await self.mayHost(host, service), !mayHost { return }
        }
      }
    }
  }

  /// The methods whose streams the transport must pass on directly.
  package static let directMethods = [
    Blocktree_V1_RelayService.Method.Session.descriptor, Blocktree_V1_RelayService.Method.Attach.descriptor,
  ]

  private let hub: MessageHub
  private let permissions: MessagePermissions
  private let own: BuiltInMessageServices
  /// Nil if the hub is not part of a domain's directory.
  private let router: MessageRouter?
  /// Nil if tracing is off.
  private let traces: TraceRecorder?

  /// - Parameter own: the process's own services that accept messages.
  package init(
    _ hub: MessageHub, _ permissions: MessagePermissions, own: BuiltInMessageServices = BuiltInMessageServices(),
    router: MessageRouter? = nil, traces: TraceRecorder? = nil
  ) {
    self.hub = hub
    self.permissions = permissions
    self.own = own
    self.router = router
    self.traces = traces
  }

  private func confirmedCaller(_ context: ServerContext) throws(MessageError) -> VerifiedCredential {
    guard let credential = context.caller.credential, self.permissions.confirms(credential) else {
      throw .permissionDenied
    }
    return credential
  }

  private func senderWithOrigin(_ caller: VerifiedCredential, _ origin: MessageOrigin?) -> MessageSenderIdentity {
    let sender = MessageSenderIdentity(caller.actingPath, origin, mayUseReserve: self.permissions.mayUseReserve(caller))
    // If this call is traced, its span becomes the parent of the program's spans, unless the caller names another
    // trace.
    guard let span = RecordedSpan.current else { return sender }
    let named = origin.flatMap { TraceContext(traceparent: $0.traceParent) }
    guard named == nil || named?.traceID == span.trace.traceID else { return sender }
    return sender.at(MessageOrigin(actor: origin?.actor ?? "", traceParent: span.traceparent))
  }

  package func call(
    request: Blocktree_V1_CallRequest, context: ServerContext
  ) async throws -> Blocktree_V1_CallResponse {
    let caller = try self.confirmedCaller(context)
    let destination = try MessageDestination(
      scope: request.scope, service: request.service, actor: request.actor)
    let payload = try MessagePayload(FastPayload(request.payload))
    let sender = self.senderWithOrigin(caller, try request.hasOrigin ? MessageOrigin(FastOrigin(request.origin)) : nil)
    let answer: MessagePayload
    if case .service(let service, let scope) = destination, Service.all.contains(service) {
      guard scope == self.hub.processDirectory else { throw MessageError.noSuchService }
      answer = try await self.own.call(service, payload, context)
    } else {
      answer = try await self.deliverOrForward(
        AddressedMessage(
          to: destination, from: sender, payload, timeoutMs: request.timeoutMs, isCall: true,
          deadline: context.deadline))
    }
    return .with { $0.payload = answer.message }
  }

  package func send(
    request: Blocktree_V1_SendRequest, context: ServerContext
  ) async throws -> Blocktree_V1_SendResponse {
    let caller = try self.confirmedCaller(context)
    let message = try AddressedMessage(
      to: MessageDestination(scope: request.scope, service: request.service, actor: request.actor),
      from: self.senderWithOrigin(caller, request.hasOrigin ? MessageOrigin(FastOrigin(request.origin)) : nil),
      MessagePayload(FastPayload(request.payload)), timeoutMs: request.timeoutMs, isCall: false)
    _ = try await self.deliverOrForward(message)
    return .init()
  }

  private func deliverOrForward(_ message: AddressedMessage) async throws -> MessagePayload {
    do {
      return try await message.deliver(at: self.hub)
    } catch let error as MessageError {
      guard let router else { throw error }
      switch error {
      case message.destination.notFoundError, .unreachable: return try await router.forward(message)
      default: throw error
      }
    }
  }

  package func forward(
    request: Blocktree_V1_ForwardRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ForwardResponse {
    let caller = try self.confirmedCaller(context)
    guard let router, router.scope.mayForward(caller) else { throw MessageError.permissionDenied }
    // The hub has only programs, so a stated sender reaches neither the process's own services nor a third member.
    let answer = try await AddressedMessage(request).deliver(at: self.hub)
    return .with { $0.payload = answer.message }
  }

  package func listHosts(
    request: Blocktree_V1_ListHostsRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListHostsResponse {
    let caller = try self.confirmedCaller(context)
    let service = request.service.isEmpty ? nil : try Service(message: request.service)
    guard let router, try TreePath(message: request.scope) == self.hub.processDirectory else {
      throw MessageError.noSuchService
    }
    let withServers: Bool = request.withExposedServers
    if service == nil || withServers { try await router.scope.requireListPermission(caller) }
    if request.isLocal { return router.directory.localHosts(of: service, withServers: withServers) }
    return await router.directory.hosts(of: service, at: try await router.scope.processes(), withServers: withServers)
  }

  package func session(
    request: RPCAsyncSequence<Blocktree_V1_RelayServiceSessionRequest, any Error>,
    response: RPCWriter<Blocktree_V1_RelayServiceSessionResponse>, context: ServerContext
  ) async throws {
    let (hub, caller, permissions, traces) = (
      self.hub, try self.confirmedCaller(context), self.permissions, self.traces
    )
    // Needs no limit of its own: messages in flight are limited.
    let answers = Outbox<MessageSession.Answer>(countMax: .max, byteCountMax: .max)
    defer { answers.close() }
    let deadline: ContinuousClock.Instant? = context.deadline
    try await context.directStream.run {
      MessageSession(hub, caller, permissions, answers, $0, traces: traces, deadline: deadline)
    }
  }

  package func watchActors(
    request: Blocktree_V1_WatchActorsRequest, context: ServerContext
  ) async throws -> Blocktree_V1_WatchActorsResponse {
    let caller = try self.confirmedCaller(context)
    let limit = request.waitMs > 0 ? MessageLimits.actorsPerWaitMax : MessageLimits.queriedActorsPerRequestMax
    guard (1...limit).contains(request.actors.count) else {
      throw MessageError.tooLarge(field: "actors", limit: limit, found: request.actors.count)
    }
    let patience = Duration.milliseconds(Int64(request.waitMs))
    guard patience <= MessageLimits.actorEndWaitMax else { throw MessageError.invalid(field: "wait_ms") }
    let actors = try request.actors.map { text throws(MessageError) in try ActorAddress(message: text) }
    let ended = try await self.hub.waitUntilAnyEnded(actors, within: patience, for: self.senderWithOrigin(caller, nil))
    // Check the credential again: it may have been removed during the wait.
    _ = try self.confirmedCaller(context)
    return .with { $0.ended = ended.map(\.description) }
  }

  package func attach(
    request: RPCAsyncSequence<Blocktree_V1_AttachRequest, any Error>,
    response: RPCWriter<Blocktree_V1_AttachResponse>, context: ServerContext
  ) async throws {
    let (caller, stream) = (try self.confirmedCaller(context), try context.directStream)
    // End the stream with the hub. Otherwise it would outlive the process's other calls.
    try await race {
      try await self.hostServices(stream, caller)
    } against: {
      await self.hub.waitUntilEnding()
      throw MessageError.stopped
    }
  }

  private func hostServices(_ stream: DirectStream, _ caller: VerifiedCredential) async throws {
    guard let first = try await stream.next(),
      case .registration(let registration) = try AttachedStream.parseRequest(first)
    else { throw MessageError.invalid(field: "registration") }
    let services = try await self.requirePermittedServices(registration, of: caller)
    let concurrency = registration.concurrency == 0 ? MessageLimits.concurrencyDefault : Int(registration.concurrency)
    guard concurrency <= MessageLimits.concurrencyMax else { throw MessageError.invalid(field: "concurrency") }
    let outbox = Outbox<SerializedMessage>(
      countMax: MessageLimits.outboxCountMax,
      batchCountMax: registration.takesBatches ? MessageLimits.programMessagesPerResponseMax : 1)
    defer { outbox.close() }
    try await self.hub.withAttachedProgram(
      services, of: caller.actingPath, mayUseReserve: self.permissions.mayUseReserve(caller), concurrency: concurrency,
      confirms: registration.confirms,
      hand: { message, call in
        let waiting = SerializedMessage(message, call: call)
        guard await outbox.put(waiting, byteCount: waiting.bytes.count) else { throw Program.Ended() }
      },
      handNow: { messages in
        outbox.tryPut(messages.map { SerializedMessage($0, call: 0) }) { $0.bytes.count }
      }
    ) { attachment in
      let registered = Blocktree_V1_Registered.with {
        $0.scope = self.hub.processDirectory.description
        $0.actor = attachment.address.description
        $0.takesConfirmations = true
      }
      try await race {
        try await stream.run { port in
          AttachedStream(attachment, registered, outbox, inBatches: registration.takesBatches, port)
        }
      } against: {
        await self.permissions.waitForLostPermission(services, by: caller)
        // Throw only for a lost permission. After a cancellation, the program may attach again, here or elsewhere.
        try Task.checkCancellation()
        throw MessageError.permissionDenied
      }
    }
  }

  private func requirePermittedServices(
    _ registration: Blocktree_V1_Registration, of caller: VerifiedCredential
  ) async throws -> [Service] {
    guard registration.services.count <= MessageLimits.servicesPerProgramMax else {
      throw MessageError.invalid(field: "services")
    }
    var services: [Service] = []
    for name in registration.services {
      let service = try Service(message: name)
      guard !Service.all.contains(service), !services.contains(service) else {
        throw MessageError.invalid(field: "services")
      }
      guard try await self.permissions.mayHost(caller, service) else { throw MessageError.permissionDenied }
      services.append(service)
    }
    return services
  }
}

extension Service {
  init(message name: String) throws(MessageError) {
    do { self = try Service(name) } catch { throw .invalid(field: "service") }
  }
}

extension TreePath {
  init(message text: String) throws(MessageError) {
    do { self = try TreePath(parsing: text) } catch { throw .invalid(field: "scope") }
  }
}

extension ActorAddress {
  init(message text: String) throws(MessageError) {
    do { try self.init(parsing: text) } catch { throw .invalid(field: "actor") }
  }
}

extension MessageDestination {
  /// Parses the destination of a request: a service, an actor, or both.
  init(scope: String, service: String, actor: String) throws(MessageError) {
    if actor.isEmpty {
      self = .service(try Service(message: service), in: try TreePath(message: scope))
    } else if !scope.isEmpty, !service.isEmpty {
      self = try .host(ActorAddress(message: actor), of: Service(message: service), in: TreePath(message: scope))
    } else {
      guard scope.isEmpty, service.isEmpty else { throw .invalid(field: "actor") }
      self = .actor(try ActorAddress(message: actor))
    }
  }
}

extension Duration {
  /// Nil if the request has no timeout.
  init?(timeout milliseconds: UInt32) throws(MessageError) {
    guard milliseconds > 0 else { return nil }
    self = .milliseconds(Int64(milliseconds))
    guard self <= MessageLimits.timeoutMax else { throw .invalid(field: "timeout_ms") }
  }
}

extension MessageOrigin {
  init(_ message: FastOrigin) throws(MessageError) {
    if !message.actor.isEmpty {
      guard let address = try? ActorAddress(parsing: message.actor),
        (try? TreePath(parsing: address.processPath)) != nil
      else { throw .invalid(field: "origin") }
    }
    // Ignore a malformed `traceparent`, as the specification requires.
    self.init(
      actor: message.actor, traceParent: Self.isTraceParent(message.traceParent) ? message.traceParent : "")
  }

  /// W3C Trace Context, 3.2: "00-", trace, parent and flags, in hexadecimal digits.
  private static func isTraceParent(_ text: String) -> Bool {
    guard text.utf8.count == 55, text.hasPrefix("00-") else { return false }
    let parts = text.utf8.split(separator: UInt8(ascii: "-"), omittingEmptySubsequences: false)
    let digits = Set("0123456789abcdef".utf8)
    return parts.map(\.count) == [2, 32, 16, 2] && parts.joined().allSatisfy { digits.contains($0) }
      // An id of only zeros is invalid.
      && parts[1...2].allSatisfy { $0.contains { $0 != UInt8(ascii: "0") } }
  }
}

extension MessagePayload {
  init(_ message: FastPayload) throws(MessageError) {
    let (name, data) = (message.typeName, message.data)
    guard name.utf8.count <= MessageLimits.typeNameByteCountMax else {
      throw .tooLarge(field: "type_name", limit: MessageLimits.typeNameByteCountMax, found: name.utf8.count)
    }
    guard data.count <= MessageLimits.payloadByteCountMax else {
      throw .tooLarge(field: "data", limit: MessageLimits.payloadByteCountMax, found: data.count)
    }
    self.init(typeName: name, data: data)
  }

  var fastPayload: FastPayload { FastPayload(typeName: self.typeName, data: self.data) }
}

extension IncomingMessage {
  func fastMessage(call: UInt64) -> FastMessage {
    var message = FastMessage()
    message.call = call
    message.service = self.service?.name ?? ""
    message.sender = self.sender.pathText
    message.payload = self.payload.fastPayload
    message.origin = self.sender.origin.map { FastOrigin(actor: $0.actor, traceParent: $0.traceParent) }
    guard let deliveryDeadline else { return message }
    message.timeLeftMs = UInt32(clamping: max(1, (deliveryDeadline - .now).wholeMilliseconds))
    return message
  }
}
