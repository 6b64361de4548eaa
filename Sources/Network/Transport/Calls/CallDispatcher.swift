// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import GRPCProtobuf
internal import NIOCore
internal import Support
internal import Traces
internal import Trust

internal import struct Synchronization.Atomic

/// Serves the calls that arrive over all connections of a server, and keeps track of their tasks.
final class CallDispatcher: Sendable {
  typealias Inbound = RPCAsyncSequence<RPCRequestPart<[UInt8]>, any Error>
  typealias Outbound = RPCWriter<RPCResponsePart<[UInt8]>>.Closable
  typealias Handler = @concurrent @Sendable (RPCStream<Inbound, Outbound>, ServerContext) async -> Void

  private struct State {
    /// Nil before the server starts, and after it has ended.
    var handler: Handler?
    var methods: [String: Method] = [:]
    var tasks: [UInt64: Task<Void, Never>] = [:]
    var isCancelled = false
    var waiters: [CheckedContinuation<Void, Never>] = []
  }

  struct Method: Sendable {
    let descriptor: MethodDescriptor
    /// Whether a ``StreamReceiver`` handles the messages.
    let isDirect: Bool
    let takesTurns: Bool
    let requestCheck: ServerCallHooks.RequestCheck?
    /// Serves the method's calls faster, without the gRPC runtime; nil if the runtime must serve them.
    var singleRequestMethod: SingleRequestMethod?
    var streamedRequestMethod: StreamedRequestMethod?
  }

  private let directMethods: Set<MethodDescriptor>
  let callHooks: ServerCallHooks
  private let answerHead: AnswerWriter.Head
  /// Begins each answer to a call for an exposed server. By it, a client tells answers from its library's own errors.
  private let proxyAnswerMetadata: Metadata
  private let lastTaskNumber: Atomic<UInt64> = Atomic(0)
  private let state = Mutex(State())

  init(directMethods: [MethodDescriptor], _ policy: ServerCallHooks) {
    self.directMethods = Set(directMethods)
    self.callHooks = policy
    self.answerHead = AnswerWriter.Head(policy.answerMetadata)
    var metadata: Metadata = policy.answerMetadata
    metadata.addString("1", forKey: "blocktree-proxy")
    self.proxyAnswerMetadata = metadata
  }

  var proxyRouter: (any ProxyRouter)? { self.callHooks.proxyRouter }

  /// Sets the methods that the server has.
  ///
  /// - Parameters:
  ///   - descriptors: the methods of the gRPC runtime. It serves those that are in no table.
  ///   - single: with `streamed`, the rows of the services' tables.
  func setMethods(
    _ descriptors: [MethodDescriptor], _ single: [SingleRequestMethod] = [], _ streamed: [StreamedRequestMethod] = []
  ) {
    func path(_ descriptor: MethodDescriptor) -> String { "/\(descriptor.fullyQualifiedMethod)" }
    var methods: [String: Method] = [:]
    for descriptor in descriptors + single.map(\.descriptor) + streamed.map(\.descriptor) {
      methods[path(descriptor)] = Method(
        descriptor: descriptor, isDirect: self.directMethods.contains(descriptor),
        takesTurns: self.callHooks.takesTurns(descriptor), requestCheck: self.callHooks.makeRequestCheck?(descriptor))
    }
    for method in single { methods[path(method.descriptor)]?.singleRequestMethod = method }
    for method in streamed { methods[path(method.descriptor)]?.streamedRequestMethod = method }
    self.state.withLock { $0.methods = methods }
  }

  func startServing(_ handler: @escaping Handler) { self.state.withLock { $0.handler = handler } }

  /// Returns a closure that serves all streams of a connection; nil while the server does not serve.
  func makeHandlerForStreamsIfServing(
    of connection: ServerConnection, on eventLoop: any EventLoop
  ) -> ((HTTP2Stream) -> Void)? {
    let (known, methods) = self.state.withLock { ($0.handler, $0.methods) }
    guard let handler = known else { return nil }
    let executor = EventLoopExecutor(eventLoop)
    let workers: CallWorkers = CallWorkers(executor, self)
    return { stream in
      // Refuse calls on a connection that is about to close: its caller may have been revoked.
      guard !connection.refusesCalls else { return stream.reset(.refusedStream) }
      if let refusal = stream.refusal { return stream.sendStatus(CallStatus(refusal), self.callHooks.answerMetadata) }
      guard stream.head.isPost, stream.head.isGRPC else {
        return stream.sendEnd(.refusal(httpStatus: stream.head.isPost ? 415 : 405))
      }
      if let target = stream.head.proxyTarget { return self.passOn(stream, to: target, connection, executor) }
      guard let method = methods[stream.head.path] else {
        let service: String = String(stream.head.path.dropFirst().prefix { $0 != "/" })
        let message: String =
          self.callHooks.unservedMessages[service] ?? "This node does not serve \(stream.head.path.prefix(200))."
        let status = CallStatus(Status(code: .unimplemented, message: message))
        return stream.sendStatus(status, self.callHooks.answerMetadata)
      }
      stream.requestCheck = method.requestCheck
      if let single = method.singleRequestMethod {
        self.serveSingleRequest(stream, single, takesTurn: method.takesTurns, connection.identity, workers)
      } else {
        self.serveStream(stream, method, connection.identity, workers, handler)
      }
    }
  }

  /// Serves a call that is for an exposed server. Only calls without a known route need a task.
  private func passOn(
    _ stream: HTTP2Stream, to target: ProxyTarget, _ connection: ServerConnection, _ executor: EventLoopExecutor
  ) {
    let source: RouterUpstreamSource = RouterUpstreamSource(
      target: target, connection: connection, dispatcher: self, executor: executor)
    // Waiting bytes count for the principal, not for the connection, whose other calls must continue.
    ProxyCallerLeg(
      stream, on: executor.eventLoop, as: .process, source: source, budget: connection.budget.parent,
      router: self.proxyRouter, answerMetadata: self.proxyAnswerMetadata
    ).begin()
  }

  private func serveSingleRequest(
    _ stream: HTTP2Stream, _ method: SingleRequestMethod, takesTurn: Bool, _ identity: ConnectionIdentity,
    _ workers: CallWorkers
  ) {
    let eventLoop = workers.executor.eventLoop
    let call = ServedCall(
      stream, method.descriptor, port: nil, observer: self.callHooks.observer,
      answerMetadata: self.callHooks.answerMetadata, on: eventLoop)
    stream.owningCall = call
    if takesTurn { call.takeTurns(as: identity.caller) }
    call.whenRequestComplete {
      let request = stream.popMessage()
      // The request must consist of exactly one message.
      let isWhole = stream.messages.isEmpty
      let isQuickToDecode = stream.isQuickToDecode(request ?? [])
      self.run(call, identity, on: workers) { answers, context in
        guard let request, isWhole else { throw RPCError(MessageRefusal.notSingleMessage.status) }
        guard !isQuickToDecode else { return try await method.serve(request, answers, context) }
        try await Self.serveOnOtherThread(method, request, answers, context)
      }
    }
  }

  private static func serveOnOtherThread(
    _ method: SingleRequestMethod, _ request: [UInt8], _ answers: AnswerWriter, _ context: ServerContext
  ) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask(executorPreference: globalConcurrentExecutor) { try await method.serve(request, answers, context) }
      try await group.waitForAll()
    }
  }

  private func serveStream(
    _ stream: HTTP2Stream, _ method: Method, _ identity: ConnectionIdentity, _ workers: CallWorkers,
    _ runtime: @escaping Handler
  ) {
    let eventLoop = workers.executor.eventLoop
    if self.callHooks.methodsWithFewFields.contains(method.descriptor) {
      stream.fieldCountMax = TransportLimits.maxEventLoopFieldCount
    }
    if method.isDirect { stream.openFullWindow() }
    let port = method.isDirect ? StreamPort(stream, on: eventLoop) : nil
    let call = ServedCall(
      stream, method.descriptor, port: port, observer: self.callHooks.observer,
      answerMetadata: self.callHooks.answerMetadata, on: eventLoop)
    call.learnsOfDraining = self.callHooks.announcesDraining
    stream.owningCall = call
    if method.takesTurns { call.takeTurns(as: identity.caller) }
    let direct: DirectStream? = port.map { DirectStream($0) }
    if let streamed = method.streamedRequestMethod {
      return self.run(call, identity, direct: direct, on: workers, streamed.serve)
    }
    let metadata: Metadata = stream.head.metadata
    self.run(call, identity, direct: direct, on: workers) { answers, context in
      let inbound = RequestPartReader(metadata: metadata, streamUnlessDirect: method.isDirect ? nil : answers.access)
      let outbound = ResponsePartWriter(
        access: answers.access, metadata: self.callHooks.answerMetadata, callerCheck: answers.callerCheck)
      await runtime(
        RPCStream(
          descriptor: method.descriptor, inbound: RPCAsyncSequence(wrapping: inbound),
          outbound: Outbound(wrapping: outbound)), context)
    }
  }

  /// Passes a call through the pipeline, in a task.
  private func run(
    _ call: ServedCall, _ identity: ConnectionIdentity, direct: DirectStream? = nil, on workers: CallWorkers,
    _ serve: @escaping @Sendable (AnswerWriter, ServerContext) async throws -> Void
  ) {
    let (eventLoop, method): (any EventLoop, MethodDescriptor) = (workers.executor.eventLoop, call.method)
    let bound = NIOLoopBound(call, eventLoop: eventLoop)
    let callerCheck: CallerCheck? = identity.caller.credential.flatMap { self.callHooks.makeCallerCheck?($0, method) }
    let answers: AnswerWriter = AnswerWriter(
      access: ThreadSafeStream(call.stream, on: eventLoop), head: self.answerHead, callerCheck: callerCheck)
    let origin: CallOrigin = CallOrigin(
      connection: identity, direct: direct, executor: workers.executor, requiresLeader: call.stream.head.requiresLeader,
      abandonment: call.abandonment, deadline: call.stream.head.timeout.map { call.start + $0 },
      flow: RequestFlow(answers.access, over: call.stream.connection), callerCheck: callerCheck)
    let span: RecordedSpan? = self.callHooks.beginSpan?(method, identity.caller, call.stream.head.metadata)
    let turn: CallTurn? = call.turn
    workers.run {
      await withServerContextRPCCancellationHandle { cancellation in
        bound.value.handlerBegan(cancellation)
        var context: ServerContext = ServerContext(
          descriptor: method, remotePeer: origin.connection.remoteAddress, localPeer: "", cancellation: cancellation)
        context.transportSpecific = origin
        await CallPipeline.perform(context, self.callHooks, span: span, turn: turn, answers: answers, run: serve)
      }
      if eventLoop.inEventLoop { bound.value.handlerEnded() } else { eventLoop.execute { bound.value.handlerEnded() } }
    }
  }

  /// Starts a task for which ``end()`` waits. Must be called on the executor's event loop.
  @inline(__always)
  func startTask(on executor: EventLoopExecutor, _ body: @escaping @Sendable () async -> Void) {
    let id: UInt64 = self.lastTaskNumber.add(1, ordering: .relaxed).newValue
    // The task begins in a later turn of the event loop, after it has been added to the table.
    let task = Task(executorPreference: executor) {
      await body()
      self.taskEnded(id)
    }
    let isCancelled = self.state.withLock { state in
      state.tasks[id] = task
      return state.isCancelled
    }
    if isCancelled { task.cancel() }
  }

  private func taskEnded(_ id: UInt64) {
    let waiters = self.state.withLock { state -> [CheckedContinuation<Void, Never>] in
      state.tasks[id] = nil
      guard state.tasks.isEmpty, !state.waiters.isEmpty else { return [] }
      defer { state.waiters = [] }
      return state.waiters
    }
    for waiter in waiters { waiter.resume() }
  }

  /// Serves no further connections. Returns when all calls have ended.
  func end() async {
    await withCheckedContinuation { continuation in
      let waits = self.state.withLock { state in
        state.handler = nil
        if !state.tasks.isEmpty { state.waiters.append(continuation) }
        return !state.tasks.isEmpty
      }
      if !waits { continuation.resume() }
    }
  }

  /// Cancels the tasks of all calls, including calls that begin later.
  func cancelAllCalls() {
    let tasks = self.state.withLock { state in
      state.isCancelled = true
      return Array(state.tasks.values)
    }
    for task in tasks { task.cancel() }
  }
}
