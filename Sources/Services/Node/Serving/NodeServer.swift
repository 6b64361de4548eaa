// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Filesystem
internal import GRPCCore
internal import Inodes
internal import Links
internal import Relay
internal import Sectors
internal import Transport
internal import Trust

/// The gRPC server of a node, for every kind of process.
struct NodeServer {
  let context: NodeContext
  let components: ServerComponents
  let transport: NodeServerTransport
  let server: GRPCServer<NodeServerTransport>
  let outboundLinks: OutboundLinks
  /// The addresses at which other processes should dial this one; see ``Node/dialableAddressesOnceKnown(_:_:)``.
  let dialableAddresses: @Sendable () async -> [NetworkAddress]?
}

/// The components that a server is made of. They depend on the kind of process: a member of a cluster, a gateway, or a
/// process that waits for a store.
struct ServerComponents {
  let health: HealthState
  /// Nil in a gateway, and while the process waits for a store.
  var member: Node.MemberComponents?
  /// Nil except in a gateway.
  var gateway: Node.GatewayComponents?
  /// Nil while the process waits for a store.
  var clients: ClientFacingComponents?
  /// Answers clients if ``clients`` is nil.
  var refusal: any RegistrableRPCService = AwaitingStoreService()
  /// The services for other members of the cluster.
  var memberHandlers: [any RegistrableRPCService] = []
  /// Whether to accept a peer whose certificate is valid. If not, the handshake fails.
  var admits: TransportSecurity.Admission = { _ in true }
  /// Whether to serve a peer after the handshake. If not, its connection is closed, but its certificate is not
  /// rejected.
  var mayConnect: @Sendable (VerifiedCredential) -> Bool = { _ in true }

  var filesystem: FilesystemParts? { self.member?.filesystem ?? self.gateway?.filesystem }
}

extension Node {
  func makeServer(_ components: ServerComponents, _ context: NodeContext) throws -> NodeServer {
    // A node can read and forge the messages and calls that it carries, so only nodes with keys carry them.
    let carrier: ClientFacingComponents? = components.filesystem == nil ? nil : components.clients
    let router = carrier.map {
      ExposedCallRouter(
        $0, removal: components.member?.removal,
        metrics: ExposedCallMetrics(context.metrics, isExposed: $0.exposedServers.has))
    }
    let transport = try self.makeTransport(components, context, router)
    let links = context.network.links
    let outboundLinks = links.outboundLinks(transport)
    let addresses = try self.dialableAddressesOnceKnown(transport, context)
    var handlers = components.memberHandlers
    if let router { handlers.append(router.handler) }
    if let carrier { handlers.append(carrier.messageServiceHandler) }
    if let sectors = components.member?.sectorHandler { handlers.append(sectors) }
    if let clients = components.clients {
      handlers += [
        clients.discovery.handler,
        InvitationServiceHandler(
          clients.hub, clients.messagePermissions, own: context.identity.credential.path, addresses: addresses),
      ]
    }
    handlers.append(
      links.handler(outboundLinks, transport, components.clients?.discovery.operators, pool: context.network.pool))
    handlers += try self.standardHandlers(describing: handlers, components, context)
    var tables: [any CallTable] = handlers.compactMap { $0 as? any CallTable }
    if let files = components.clients?.files {
      tables += [OperationTable.files(files), OperationTable.webLinks(files)]
    }
    transport.serveWithoutRuntime(tables.flatMap(\.singleRequestMethods), tables.flatMap(\.clientStreamingCalls))
    return NodeServer(
      context: context, components: components, transport: transport,
      server: GRPCServer(
        transport: transport, services: handlers, interceptors: [FailureInterceptor(logger: self.logger)]),
      outboundLinks: outboundLinks,
      dialableAddresses: addresses)
  }

  private func makeTransport(
    _ components: ServerComponents, _ context: NodeContext, _ router: ExposedCallRouter?
  ) throws -> NodeServerTransport {
    var policy = self.callPolicy(components, context)
    policy.proxyRouter = router
    let links = context.network.links
    var needs: (@Sendable (VerifiedCredential) -> ConnectionPriority)?
    if let known = components.clients?.admissionPriorities { needs = { known.priority(of: $0) } }
    return try NodeServerTransport(
      security: context.identity.transportSecurity(admits: components.admits),
      listeningOn: context.socketOfWonClaim == nil ? [context.listen] : [], socket: context.socketOfWonClaim,
      group: context.eventLoops, limits: self.configuration.limits, prefaced: links.incomingLinkRouter,
      links: links.registry,
      directMethods: MessageRelayServiceHandler.directMethods + MemberServiceHandler.directMethods
        + OperationTable.directMethods + SectorServiceHandler.directMethods,
      policy: policy, countFields: MessageFieldCounter.countFields(_:to:limit:),
      serves: components.mayConnect, needs: needs, logger: self.logger)
  }

  /// Makes the rules for every call.
  private func callPolicy(_ components: ServerComponents, _ context: NodeContext) -> ServerCallHooks {
    var policy = ServerCallHooks()
    policy.observer = CallMetrics(context.metrics)
    if let traces, components.clients != nil {
      policy.beginSpan = { CallSpans(recorder: traces).begin($0, by: $1, $2) }
    }
    policy.methodsWithFewFields = [
      Blocktree_V1_FilesystemService.Method.Write.descriptor, Blocktree_V1_InvitationService.Method.Invite.descriptor,
      Blocktree_V1_FilesystemService.Method.Upload.descriptor, Blocktree_V1_ExposureService.Method.Expose.descriptor,
      Grpc_Reflection_V1_ServerReflection.Method.ServerReflectionInfo.descriptor,
      Grpc_Reflection_V1alpha_ServerReflection.Method.ServerReflectionInfo.descriptor,
    ]
    policy.takesTurns = TurnPolicy.takesTurns
    policy.makeRequestCheck = { StrictCall.check(for: $0) }
    policy.makeRPCError = { [failures = FailureInterceptor(logger: self.logger)] in failures.report($0, $1) }
    policy.admit = { [protocolCheck = ProtocolCheck(context) { _ in nil }] in
      try LoginPolicy.admit($0)
      try protocolCheck.admit($0)
    }
    if let admission = components.clients?.admission { policy.admit = { try await admission.admit($0) } }
    if let principals = components.clients?.discovery.principals {
      let confirmation: CallerConfirmation = CallerConfirmation(principals: principals)
      policy.makeCallerCheck = { confirmation.check(of: $0, calling: $1) }
    }
    policy.unservedMessages = Self.missingServiceMessages(components, of: context.identity.credential.path)
    let sectors = components.member?.sectors
    policy.answerMetadata = IncarnationHeader.metadata(
      sectors?.incarnation.warrant, generation: sectors?.generation.rawValue ?? 0)
    policy.answerMetadata.addString("\(NodeProtocol.current)", forKey: NodeProtocol.headerName)
    return policy
  }

  /// Why this kind of node lacks some gRPC services, by their full names.
  private static func missingServiceMessages(_ components: ServerComponents, of path: TreePath) -> [String: String] {
    // The message is sent in a header.
    let node: String = String(path.description.prefix(200))
    var messages: [String: String] = [:]
    if components.member != nil, components.filesystem == nil {
      for service in OperationTable.services {
        messages[service.fullyQualifiedService] =
          "The node \(node) only stores data, and lacks the service 'filesystem'."
      }
      for service in [Blocktree_V1_RelayService.descriptor, Blocktree_V1_ExposureService.descriptor] {
        messages[service.fullyQualifiedService] =
          "The node \(node) only stores data, and carries no messages; use a node with keys, or add a gateway."
      }
    } else if components.gateway != nil {
      for service in [
        Blocktree_V1_SectorService.descriptor, Blocktree_V1_ClusterService.descriptor,
        Blocktree_V1_BackupService.descriptor,
      ] {
        messages[service.fullyQualifiedService] = "The node \(node) is a gateway, and lacks the service 'sector'."
      }
    }
    return messages
  }

  /// Makes health and reflection. A process that waits for a store has only health and its proof.
  private func standardHandlers(
    describing handlers: [any RegistrableRPCService], _ components: ServerComponents, _ context: NodeContext
  ) throws -> [any RegistrableRPCService] {
    guard components.clients != nil else {
      // A node that a restore has left out must not pass on that restore's warrant.
      let proofs: NodeProofs = NodeProofs(
        identity: context.identity, cluster: nil,
        trust: components.refusal is LeftOutService ? nil : context.network.trust)
      return [HealthService(state: components.health, services: []), components.refusal, proofs]
    }
    var router: RPCRouter<NodeServerTransport> = RPCRouter()
    for handler in handlers { handler.registerMethods(with: &router) }
    var names: Set<String> = Set(router.methods.map(\.service.fullyQualifiedService))
    if components.clients?.files != nil { names.formUnion(OperationTable.services.map(\.fullyQualifiedService)) }
    let reflection = ReflectionService(reflection: try SchemaReflection(hosted: Array(names)))
    return [
      HealthService(state: components.health, services: names), reflection,
      AlphaReflectionService(service: reflection),
    ]
  }
}
