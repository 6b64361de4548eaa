// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema
internal import GRPCCore
internal import ProtobufJSON
internal import SwiftProtobuf

/// `btrpc rpc`
struct Rpc: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "rpc",
    abstract: "Call any method of the gRPC API or of an exposed service, with JSON.",
    discussion: """
      EXAMPLES:
        btrpc rpc --list
        btrpc rpc --describe Stat
        btrpc rpc Write '{"header": {"path": "/a.txt"}, "data": "aGk="}'

      Requests and responses use protobuf's JSON form, in which bytes are base64. For a stream, give several requests \
      on standard input. To call an exposed server, add --scope and --service.

      See docs/api.md#from-the-shell.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var call: RpcOptions

  @Flag(help: "List all calls, or those of the named service.")
  var list = false

  @Argument(
    help: ArgumentHelp("The call, as METHOD or SERVICE/METHOD.", valueName: "method"),
    completion: .list(Self.ownMethods + Set(SchemaCall.all.map(\.descriptor.method)).sorted()))
  var method: String?

  @Argument(help: ArgumentHelp("The request, or - for standard input. (default: {})", valueName: "json"))
  var request: String?

  @Option(
    name: [.customShort("d"), .long],
    help: ArgumentHelp("The request, or @ for standard input, as with grpcurl.", valueName: "json"))
  var data: String?

  private static var ownMethods: [String] { SchemaCall.all.map(\.descriptor.fullyQualifiedMethod) }

  func validate() throws {
    guard (self.list || self.method != nil) != (self.call.describe != nil) else {
      throw ValidationError("Name a call, or use either --list or --describe.")
    }
    guard self.request == nil || self.data == nil else {
      throw ValidationError("Give the request either as an argument or with -d.")
    }
    guard self.call.service == nil, !self.list else { return }
    do { _ = try self.ownMethod() } catch { throw ValidationError(Terminal.escaped("The call \(error.message)")) }
  }

  /// The full name of the call, among Blocktree's own.
  private func ownMethod() throws(CommandFailure) -> String? {
    guard let method else { return nil }
    return try SchemaName(method).resolve(among: [Self.ownMethods])
  }

  /// JSON, or `-` for standard input.
  private var requestText: String {
    switch self.data {
    case nil: self.request ?? "{}"
    case "@": "-"
    case "": "{}"
    case let data?: data
    }
  }

  struct Method: Encodable {
    var name: String
    var request: String
    var response: String
    var takesStream: Bool
    var answersStream: Bool
    /// Only with --describe.
    var comment: String?
    var requestTemplate: String?

    init(_ method: DescriptorPool.Method) {
      (self.name, self.request, self.response) = (method.fullName, method.requestType, method.responseType)
      (self.takesStream, self.answersStream) = (method.takesStream, method.answersStream)
    }

    /// The call in the syntax of a schema file.
    var signature: String {
      "\(self.name) (\(self.takesStream ? "stream " : "")\(self.request)) returns "
        + "(\(self.answersStream ? "stream " : "")\(self.response))"
    }
  }

  func run() async throws {
    guard self.call.service == nil, self.list || self.call.describe != nil else {
      return try await self.connectAndRun()
    }
    try await self.show(ServerSchema(SchemaDescriptors.fileSet.file))
  }

  func run(_ client: Client) async throws {
    guard let service = self.call.service, let scope = self.call.scope?.text else {
      let call: @Sendable () async throws -> Void = {
        try await self.run(at: RoutedAPI(client), ServerSchema(SchemaDescriptors.fileSet.file))
      }
      // Other calls can wait for standard input, which would delay the end.
      return try await self.ownMethod()?.hasSuffix("/HoldLock") == true ? Interruption.cancellingCalls(call) : call()
    }
    try await withErrorPath(scope) {
      do {
        try await client.withExposedServer(service, scope: scope) { try await self.run(at: $0, self.schema(of: $0)) }
      } catch let error as BlocktreeError where error.reason == .notExposed {
        throw StatusFailure(status: error, description: error.message)
      }
    }
  }

  private var timeout: Duration? { self.options.clientConfiguration.timeout }

  private func schema(of server: ExposedServer) async throws -> ServerSchema {
    if let path = self.call.descriptors { return try await LocalFile.onThread { try ServerSchema(contentsOf: path) } }
    return try ServerSchema(ReflectionClient(server, metadata: self.call.requestMetadata(), timeout: self.timeout))
  }

  private func run(at server: some ByteCallee, _ schema: ServerSchema) async throws {
    guard let typed = self.method, !self.list else { return try await self.show(schema) }
    let method: DescriptorPool.Method = try await schema.method(SchemaName(typed))
    try await JSONCall(method, request: LocalNameEncoding.decodeArgument(self.requestText), schema: schema)
      .run(at: server, options: self.call, timeout: self.timeout)
  }

  private func show(_ schema: ServerSchema) async throws {
    if let name = self.call.describe { return try await self.describe(name, schema) }
    var listed: [DescriptorPool.Method] = try await schema.allMethods()
    if let typed = self.method {
      let name: String = try SchemaName(typed).resolve(among: [listed.map(\.service), listed.map(\.fullName)])
      listed = try await schema.methods(named: name)
    }
    let methods: [Method] = listed.map(Method.init)
    if self.options.json { return try JSONOutput.print(methods) }
    for method in methods { try CommandOutput.printLine(method.signature) }
  }

  private func describe(_ typed: String, _ schema: ServerSchema) async throws {
    let description: SchemaDescription = try await SchemaDescription(
      of: SchemaName(typed), in: schema, isComplete: self.call.all || self.options.json)
    if self.options.json { return try JSONOutput.print(description) }
    for line in description.lines { try CommandOutput.printLine(line) }
  }
}
