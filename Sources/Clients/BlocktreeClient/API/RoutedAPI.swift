// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import GRPCCore
internal import GRPCProtobuf
internal import SwiftProtobuf

/// Blocktree's own API as a single server. It leads each call to the right node with the client's routing, failover and
/// operation ids. `btrpc rpc` and ``APIEndpoint`` use it.
package struct RoutedAPI: ByteCallee {
  private let client: Client
  private let writeMemory: WriteMemory = WriteMemory()
  let locks: LockCalls = LockCalls()

  package init(_ client: Client) { self.client = client }

  /// - Parameter method: with its type.
  /// - Throws: the errors of the call's closures, or ``BlocktreeError``.
  package func call(_ method: MethodDescriptor, _ call: ByteCall) async throws {
    try await Self.refusingUnknownFields(call, of: method).reportingOwnErrors { call in
      do { try await self.route(method, call) } catch { throw try BlocktreeError(thrown: error) }
    }
  }

  /// A node cannot do this alone: routing makes new requests, which would lack the unknown fields.
  private static func refusingUnknownFields(_ call: ByteCall, of method: MethodDescriptor) -> ByteCall {
    guard let check = StrictCall.check(for: method) else { return call }
    var checked: ByteCall = call
    checked.next = {
      guard let request = try await call.next() else { return nil }
      if let refusal = check(request) { throw try BlocktreeError(thrown: RPCError(refusal)) }
      return request
    }
    return checked
  }

  private func route(_ method: MethodDescriptor, _ call: ByteCall) async throws {
    let node: NodeCall = NodeCall(client: self.client, method: method, call: call)
    if method == Blocktree_V1_FilesystemService.Method.Write.descriptor {
      return try await RoutedWrite(node, self.writeMemory).run()
    }
    if method == Blocktree_V1_RelayService.Method.Session.descriptor {
      // The node needs the stream's deadline for calls without `timeout_ms`.
      var limited: ByteCall = call
      limited.timeout = call.timeLeft
      return try await node.passStream(limited)
    }
    guard method.type == .unary || method.type == .serverStreaming else { return try await node.passStream(call) }
    guard let bytes = try await call.next(), try await call.next() == nil else {
      throw BlocktreeError(code: .invalidArgument, message: "The call takes exactly one request.")
    }
    if method.service == Blocktree_V1_LockService.descriptor {
      return try await self.locks.serve(.init(request: bytes), call, self.client)
    }
    let request: RoutedRequest = RoutedRequest(node: node, bytes: bytes)
    do {
      switch method.service {
      case Blocktree_V1_FilesystemService.descriptor: try await Self.routeFileCall(request)
      case Blocktree_V1_DiscoveryService.descriptor: try await Self.routeDiscoveryCall(request)
      case Blocktree_V1_RelayService.descriptor: try await Self.routeRelayCall(request)
      case Grpc_Health_V1_Health.descriptor: try await request.reportHealth()
      default: try await request.pass()
      }
    } catch let error as BlocktreeError where error.isUnroutable {
      // The node says what is wrong with the path, or gives an empty one its meaning.
      try await request.pass()
    }
  }

  private static func routeFileCall(_ request: RoutedRequest) async throws {
    switch request.node.method.method {
    case "Stat": try await request.route(Blocktree_V1_StatRequest.self, handle: \.openFile)
    case "List": try await request.route(Blocktree_V1_ListRequest.self)
    case "MakeDirectory": try await request.route(Blocktree_V1_MakeDirectoryRequest.self)
    case "MakeSymbolicLink": try await request.route(Blocktree_V1_MakeSymbolicLinkRequest.self)
    case "ReadSymbolicLink": try await request.route(Blocktree_V1_ReadSymbolicLinkRequest.self)
    case "MakeLink": try await request.route(Blocktree_V1_MakeLinkRequest.self)
    case "Truncate": try await request.route(Blocktree_V1_TruncateRequest.self, handle: \.openFile)
    case "Rename": try await request.route(Blocktree_V1_RenameRequest.self)
    case "Remove": try await request.route(Blocktree_V1_RemoveRequest.self)
    case "SetAttributes": try await request.route(Blocktree_V1_SetAttributesRequest.self, handle: \.openFile)
    case "ReadExtendedAttributes":
      try await request.route(Blocktree_V1_ReadExtendedAttributesRequest.self, handle: \.openFile)
    case "ChangeExtendedAttribute":
      try await request.route(Blocktree_V1_ChangeExtendedAttributeRequest.self, handle: \.openFile)
    case "StatFilesystem": try await request.route(Blocktree_V1_StatFilesystemRequest.self)
    case "ReadFiles": try await request.route(Blocktree_V1_ReadFilesRequest.self)
    case "Transact": try await request.route(Blocktree_V1_TransactRequest.self)
    case "Read": try await request.read()
    case "Copy": try await request.copy()
    case "Watch": try await request.watch()
    case "OpenFile":
      let creates: Bool = try request.decoded(Blocktree_V1_OpenFileRequest.self).creates
      try await request.route(by: \Blocktree_V1_OpenFileRequest.path, operation: creates ? \.operation : nil)
    case "Grant": try await request.route(by: \Blocktree_V1_GrantRequest.path, levels: 1, operation: \.operation)
    case "Revoke": try await request.route(by: \Blocktree_V1_RevokeRequest.path, levels: 1, operation: \.operation)
    case "Rekey": try await request.route(by: \Blocktree_V1_RekeyRequest.path, levels: 1, operation: \.operation)
    case "CutOff": try await request.route(by: \Blocktree_V1_CutOffRequest.path, levels: 1, operation: \.operation)
    case "ChangeShare":
      try await request.route(by: \Blocktree_V1_ChangeShareRequest.path, levels: 1, operation: \.operation)
    // These two change something, but a second attempt does no harm.
    case "Drain": try await request.route(by: \Blocktree_V1_DrainRequest.path, levels: 1)
    case "CancelUpload": try await request.route(by: \Blocktree_V1_CancelUploadRequest.path)
    case "ListTasks": try await request.route(by: \Blocktree_V1_ListTasksRequest.path)
    case "ListShares": try await request.route(by: \Blocktree_V1_ListSharesRequest.path)
    case "FindEntries": try await request.route(by: \Blocktree_V1_FindEntriesRequest.path)
    case "LockFile": try await request.pass(toNodeOf: request.decoded(Blocktree_V1_LockFileRequest.self).openFile)
    case "FindFileLock":
      try await request.pass(toNodeOf: request.decoded(Blocktree_V1_FindFileLockRequest.self).openFile)
    case "KeepFiles": try await request.keepFiles()
    case "CloseFiles": try await request.closeFiles()
    default: try await request.pass()
    }
  }

  private static func routeDiscoveryCall(_ request: RoutedRequest) async throws {
    switch request.node.method.method {
    case "Find": try await request.find()
    case "ReadCredential": try await request.readCredential()
    default: try await request.pass()
    }
  }

  private static func routeRelayCall(_ request: RoutedRequest) async throws {
    switch request.node.method.method {
    case "Call": try await request.callService()
    case "Send":
      let message: Blocktree_V1_SendRequest = try request.decoded()
      let timeout: Duration? = message.timeoutMs == 0 ? nil : .milliseconds(message.timeoutMs)
      try await request.relay(to: message.service, in: message.scope, actor: message.actor, timeout: timeout)
    case "ListHosts": try await request.listHosts()
    case "WatchActors": try await request.watchActors()
    default: try await request.pass()
    }
  }
}

extension BlocktreeError {
  /// Whether the client has sent nothing, because a request has no valid path.
  var isUnroutable: Bool { self.reason == .invalidPath && self.metadata["rule"] == "malformed" }
}
