// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The only request of a call of the ``RoutedAPI``, and the ways to deliver it.
struct RoutedRequest: Sendable {
  let node: NodeCall
  let bytes: [UInt8]

  private var client: Client { self.node.client }

  func decoded<Request: SwiftProtobuf.Message>(_: Request.Type = Request.self) throws -> Request {
    try Request(request: self.bytes)
  }

  // MARK: To one node

  func pass(followsRedirects: Bool = true) async throws {
    try await self.node.pass(self.bytes, followsRedirects: followsRedirects)
  }

  func pass(toNodeOf address: String?) async throws {
    if try await self.node.pass(self.node.call.sending(only: self.bytes), toNodeOf: address) { return }
    try await self.pass()
  }

  /// Renews each open file at its own node, and answers in the order of the request.
  func keepFiles() async throws {
    let files: [String] = try self.decoded(Blocktree_V1_KeepFilesRequest.self).openFiles
    let groups: [[Int]] = Self.indicesByNode(files)
    guard groups.count > 1 else { return try await self.pass(toNodeOf: files.first) }
    let states: Mutex<[Blocktree_V1_KeptFile]> = Mutex(Array(repeating: Blocktree_V1_KeptFile(), count: files.count))
    try await Self.forEachNode(groups) { group in
      let request: Blocktree_V1_KeepFilesRequest = .with { $0.openFiles = group.map { files[$0] } }
      let kept: Blocktree_V1_KeepFilesResponse = try .init(serializedBytes: await self.ask(request, request.openFiles))
      for (index, file) in zip(group, kept.files) { states.withLock { $0[index] = file } }
    }
    var response: Blocktree_V1_KeepFilesResponse = Blocktree_V1_KeepFilesResponse()
    response.files = states.withLock { $0 }
    try await self.answer(response)
  }

  func closeFiles() async throws {
    let files: [String] = try self.decoded(Blocktree_V1_CloseFilesRequest.self).openFiles
    let groups: [[Int]] = Self.indicesByNode(files)
    guard groups.count > 1 else { return try await self.pass(toNodeOf: files.first) }
    try await Self.forEachNode(groups) { group in
      let request: Blocktree_V1_CloseFilesRequest = .with { $0.openFiles = group.map { files[$0] } }
      _ = try await self.ask(request, request.openFiles)
    }
    try await self.answer(Blocktree_V1_CloseFilesResponse())
  }

  func watchActors() async throws {
    let actors: [String] = try self.decoded(Blocktree_V1_WatchActorsRequest.self).actors
    guard Self.indicesByNode(actors).count <= 1 else {
      throw BlocktreeError.invalid(
        "The actors belong to several nodes; watch those of each separately.", field: "actors")
    }
    try await self.pass(toNodeOf: actors.first)
  }

  /// Answers for `LockService`, which nodes do not have, and asks a node about any other service.
  func reportHealth() async throws {
    let service: String = try self.decoded(Grpc_Health_V1_HealthCheckRequest.self).service
    guard service == Blocktree_V1_LockService.descriptor.fullyQualifiedService else { return try await self.pass() }
    try await self.answer(Grpc_Health_V1_HealthCheckResponse.with { $0.status = .serving })
    // A watch lasts until its caller cancels it.
    while self.node.method.type == .serverStreaming { try await Task.sleep(for: .seconds(3_600)) }
  }

  private static let nodeCountMax: Int = 1_024

  private static func indicesByNode(_ addresses: [String]) -> [[Int]] {
    Array(Dictionary(grouping: addresses.indices) { try? ActorAddressParser.process(of: addresses[$0]) }.values)
  }

  /// Runs `body` for all groups concurrently, so that a failed or slow node does not affect the files of another node.
  /// Throws the first error after all have finished.
  private static func forEachNode(
    _ groups: [[Int]], _ body: @escaping @Sendable ([Int]) async throws -> Void
  ) async throws {
    // The schema allows 1,024 files, but each node checks only its own part.
    guard groups.count <= Self.nodeCountMax else {
      throw BlocktreeError.invalid("The files belong to more than \(Self.nodeCountMax) nodes.", field: "open_files")
    }
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for group in groups { tasks.addTask { try await body(group) } }
      try await tasks.waitForAll()
    }
  }

  /// Sends another request of this call to the node of some handles, and returns its answer.
  private func ask(_ request: some SwiftProtobuf.Message, _ handles: [String]) async throws -> [UInt8] {
    let answer: Mutex<[UInt8]> = Mutex([])
    var call: ByteCall = self.node.call
    call.answered = { bytes in answer.withLock { $0 = bytes } }
    let node: NodeCall = NodeCall(client: self.client, method: self.node.method, call: call)
    try await RoutedRequest(node: node, bytes: request.serializedBytes()).pass(toNodeOf: handles.first)
    return answer.withLock { $0 }
  }

  // MARK: By a path

  /// Routes one of the client's own operations.
  ///
  /// - Parameter handle: the request's open file, if it can name one instead of a path.
  func route<Request: FileCall & SwiftProtobuf.Message>(
    _: Request.Type, handle: (Request) -> String = { _ in "" }
  ) async throws {
    let request: Request = try self.decoded()
    guard handle(request).isEmpty else { return try await self.pass(toNodeOf: handle(request)) }
    guard request.id == nil else { return try await self.pass(followsRedirects: false) }
    try await self.answer(self.client.performUnchanged(request) { try await self.node.exchange($0, over: $1, $2) })
  }

  /// - Parameters:
  ///   - levels: see ``RouteSearch/init(_:levels:)``.
  ///   - operation: the field for the operation id of a change; nil if the request can be repeated without one.
  func route<Request: SwiftProtobuf.Message>(
    by path: WritableKeyPath<Request, String>, levels: Int = 0,
    operation: WritableKeyPath<Request, Blocktree_V1_OperationId>? = nil
  ) async throws {
    let request: Request = try self.decoded()
    if let operation, request[keyPath: operation] != .init() { return try await self.pass(followsRedirects: false) }
    let answers: [[UInt8]] = try await self.client.core.performRouted(
      request[keyPath: path], levels: levels, timeout: self.client.timeout, isMutation: operation != nil
    ) { attempt in
      var moved: Request = request
      if attempt.hasFollowedSymbolicLinks { moved[keyPath: path] = attempt.path }
      guard let operation else { return try await attempt.call { try await self.node.exchange(moved, over: $0, $1) } }
      return try await attempt.callWithOperationID { id, connection, options in
        var numbered: Request = moved
        if let id { numbered[keyPath: operation] = id }
        return try await self.node.exchange(numbered, over: connection, options)
      }
    }
    try await self.answer(answers)
  }

  func read() async throws {
    let request: Blocktree_V1_ReadRequest = try self.decoded()
    guard request.openFile.isEmpty, !request.findsHoles else {
      return try await self.route(Blocktree_V1_ReadRequest.self, handle: \.openFile)
    }
    try Self.requireRoutable(request.path)
    try await self.client.performRead(request) { parts in
      var parts: FileReadStream = parts
      try await self.answer(Blocktree_V1_ReadResponse.with { $0.info = parts.info })
      while let data = try await parts.next() {
        try await self.answer(Blocktree_V1_ReadResponse.with { $0.data = data })
      }
    }
  }

  func copy() async throws {
    let request: Blocktree_V1_CopyRequest = try self.decoded()
    guard !request.header.hasOperation else { return try await self.pass(followsRedirects: false) }
    let info: Blocktree_V1_FileInfo = try await self.client.performCopy(request) { try await self.answer($0) }
    try await self.answer(Blocktree_V1_CopyResponse.with { $0.info = info })
  }

  func watch() async throws {
    let request: Blocktree_V1_WatchRequest = try self.decoded()
    try await self.client.watch(request) { try await self.answer($0) }
  }

  func find() async throws {
    let request: Blocktree_V1_FindRequest = try self.decoded()
    guard let scope = try? TreePath(parsing: request.scope), request.kind == .contained || request.kind == .nearest
    else { return try await self.pass() }
    let found: Blocktree_V1_FoundProcesses = try await self.client.findMessage(
      request.kind == .contained ? .contained : .nearest, service: request.service.isEmpty ? nil : request.service,
      scope: scope)
    try await self.answer(Blocktree_V1_FindResponse.with { $0.found = found })
  }

  func readCredential() async throws {
    let request: Blocktree_V1_ReadCredentialRequest = try self.decoded()
    try Self.requireRoutable(request.path)
    let answer: Blocktree_V1_CredentialAnswer = try await self.client.credentialAnswer(at: request.path)
    try await self.answer(Blocktree_V1_ReadCredentialResponse.with { $0.credential = answer })
  }

  // MARK: By a scope

  /// Delivers a `Call`. The node gets a later deadline than the caller's, so the request must state its timeout.
  func callService() async throws {
    var message: Blocktree_V1_CallRequest = try self.decoded()
    var request: RoutedRequest = self
    if message.timeoutMs == 0 {
      message.timeoutMs = Client.milliseconds(MessageTimeouts.ofPlainCall(timeLeft: self.node.call.timeLeft))
      request = RoutedRequest(node: self.node, bytes: try message.serializedBytes())
    }
    try await request.relay(
      to: message.service, in: message.scope, actor: message.actor, timeout: .milliseconds(message.timeoutMs))
  }

  /// Asks the nodes of a scope in turn, as long as they say that they do not host the service.
  ///
  /// - Parameter timeout: the message's own; nil for no limit.
  func relay(to service: String, in scope: String, actor: String, timeout: Duration?) async throws {
    let timeout: Duration? = [timeout, self.node.call.timeout].compactMap(\.self).min()
    guard actor.isEmpty else {
      guard let node = try? ActorAddressParser.process(of: actor) else { return try await self.pass() }
      return try await self.client.callNode(node, timeout: timeout) { connection, options in
        try await self.node.call.sending(only: self.bytes).send(self.node.method, over: connection.client, options)
      }
    }
    try Self.requireRoutable(scope)
    try await self.answer(
      self.client.callServiceHost(service, .contained, scope, timeout: timeout) {
        connection, _, options in
        try await self.node.call.exchange(self.bytes, self.node.method, over: connection.client, options)
      })
  }

  func listHosts() async throws {
    let scope: String = try self.decoded(Blocktree_V1_ListHostsRequest.self).scope
    try Self.requireRoutable(scope)
    let answers: [[UInt8]]? = try await self.client.askAnyNode(of: scope) { connection, _, options in
      try await self.node.call.exchange(self.bytes, self.node.method, over: connection.client, options)
    }
    guard let answers else {
      throw BlocktreeError(
        code: .notFound, reason: .noSuchService, message: "The directory has no node with keys; add a gateway.",
        metadata: ["scope": scope])
    }
    try await self.answer(answers)
  }

  // MARK: Steps

  private static func requireRoutable(_ path: String) throws {
    guard (try? TreePath(parsing: path)) != nil else { throw BlocktreeError.invalidPath("malformed", path: path) }
  }

  private func answer(_ answers: [[UInt8]]) async throws {
    for answer in answers { try await self.node.call.answered(answer) }
  }

  private func answer(_ response: some SwiftProtobuf.Message) async throws {
    try await self.node.call.answered(response.serializedBytes())
  }
}

extension SwiftProtobuf.Message {
  /// Decodes a request, or throws as a node would.
  init(request bytes: [UInt8]) throws {
    do { try self.init(serializedBytes: bytes) } catch {
      throw BlocktreeError.invalid("A message is malformed.", field: "message")
    }
  }
}

extension Client {
  /// Routes a request, and gives a change an operation id. Unlike ``perform(_:)``, it applies no client options.
  func performUnchanged<Request: FileCall, Result>(
    _ request: Request, _ send: (Request, NodeConnection, CallOptions) async throws -> Result
  ) async throws -> Result {
    try await request.performRouted(by: self.core, timeout: self.timeout) { routed, attempt in
      func call(_ id: Blocktree_V1_OperationId?, _ connection: NodeConnection, _ options: CallOptions) async throws
        -> Result
      {
        var numbered: Request = routed.call as? Request ?? request
        numbered.id = id
        return try await send(numbered, connection, options)
      }
      guard !request.takesOperationID else { return try await attempt.callWithOperationID(call) }
      return try await attempt.call(isRepeatable: { !request.isMutation }) { try await call(nil, $0, $1) }
    }
  }
}
