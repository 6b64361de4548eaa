// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import GRPCCore
internal import JSONSyntax
internal import ProtobufJSON
internal import Trees

/// One call of Blocktree or of an exposed server, with requests and answers in JSON.
actor JSONCall {
  private let method: DescriptorPool.Method
  private let schema: ServerSchema
  private let requests: JSONRequestReader
  private var requestCount: Int = 0
  /// A request that was converted before the call began.
  private var firstRequest: [UInt8]?
  private var answerCount: Int = 0
  private var hasReportedUnknownFields: Bool = false

  private static let detailsKey: String = "grpc-status-details-bin"

  /// - Parameter request: JSON, or `-` for standard input.
  init(_ method: DescriptorPool.Method, request: String, schema: ServerSchema) {
    self.method = method
    self.schema = schema
    self.requests = JSONRequestReader(request, isStream: method.takesStream)
  }

  /// - Parameter timeout: for unary calls. Streams have no time limit.
  func run(at server: some ByteCallee, options: RpcOptions, timeout: Duration?) async throws {
    let method = self.method
    if !method.takesStream || !self.requests.readsInput {
      self.firstRequest = try await self.nextRequest()
      guard self.firstRequest != nil else { throw CommandFailure("the input has no request") }
    }
    let showsMetadata = options.showMetadata
    let untyped: MethodDescriptor = MethodDescriptor(fullyQualifiedService: method.service, method: method.name)
    let own: SchemaCall? = server is RoutedAPI ? SchemaCall.named(method.fullName) : nil
    let effects: CallEffects = CallEffects(own?.descriptor ?? untyped, changesState: own?.changesState ?? true)
    do {
      try await server.call(
        own?.descriptor ?? untyped,
        effects.observing(
          ByteCall(
            metadata: options.requestMetadata(), timeout: method.takesStream || method.answersStream ? nil : timeout,
            received: { if showsMetadata { Self.print($0) } }, next: { try await self.nextRequest() },
            answered: { try await self.print(answer: $0) })))
      guard method.answersStream || self.answerCount == 1 else {
        throw CommandFailure("\(method.fullName): the server has sent \(self.answerCount) answers instead of one")
      }
    } catch let error as RPCError {
      if showsMetadata { Self.print(error.metadata) }
      throw StatusFailure(
        status: try BlocktreeError(thrown: error),
        description: "\(method.fullName): \(try Self.statusText(error))\(try await self.detailsText(error))")
    } catch var error as BlocktreeError where server is RoutedAPI {
      if !error.mayBeDone { error.followsLostAnswer = effects.mayBeDone(after: error) }
      throw PathFailure(path: nil, label: method.fullName, error: error)
    } catch {
      if effects.mayBeDone(after: error as? BlocktreeError) { FailureOutput.noteMayBeDone() }
      throw error
    }
  }

  /// The code as gRPC names it, the message, and the reason if the status is Blocktree's own.
  static func statusText(_ error: RPCError) throws -> String {
    let name = error.code == .internalError ? "internal" : "\(error.code)"
    let code = name.map { $0.isUppercase ? "_\($0)" : $0.uppercased() }.joined()
    let reason = try BlocktreeError(thrown: error).reason.map { " (\($0.rawValue))" } ?? ""
    return (error.message.isEmpty ? code : "\(code): \(error.message)") + reason
  }

  private func detailsText(_ error: RPCError) async throws -> String {
    guard try BlocktreeError(thrown: error).reason == nil,
      let bytes = Array(error.metadata[binaryValues: Self.detailsKey]).first
    else { return "" }
    do {
      let status = try await self.schema.json(bytes, as: StatusTypes.status)
      return "; details: \(String(decoding: status.json, as: UTF8.self))"
    } catch {
      return "; the details cannot be shown: \(error)"
    }
  }

  private func nextRequest() async throws -> [UInt8]? {
    if let request = self.firstRequest.take() { return request }
    guard let text = try await self.requests.next() else { return nil }
    self.requestCount += 1
    let (json, type) = (Array(text.utf8.trimmingPrefix("\u{feff}".utf8)), self.method.requestType)
    do {
      return try await self.schema.binary(json, as: type)
    } catch let error where error is MappingError || error is JSONFault {
      let position = self.requestCount > 1 ? "request \(self.requestCount): " : ""
      throw CommandFailure("\(position)the JSON does not fit \(type): \(error)")
    }
  }

  private func print(answer bytes: [UInt8]) async throws {
    self.answerCount += 1
    let answer: BinaryToJSON
    do { answer = try await self.schema.json(bytes, as: self.method.responseType) } catch {
      throw CommandFailure("the call was made, but its answer does not fit \(self.method.responseType): \(error)")
    }
    try CommandOutput.write(answer.json + [UInt8(ascii: "\n")])
    try CommandOutput.flush()
    guard answer.hasUnknownFields, !self.hasReportedUnknownFields else { return }
    self.hasReportedUnknownFields = true
    CommandOutput.printError("btrpc: fields of the answer are not shown, because the descriptors do not have them")
  }

  private static func print(_ metadata: Metadata) {
    for (name, value) in metadata where name != "content-type" && !name.hasPrefix(":") && !name.hasPrefix("grpc-") {
      CommandOutput.printError(Terminal.escaped("\(name): \(value.encoded())"))
    }
  }
}
