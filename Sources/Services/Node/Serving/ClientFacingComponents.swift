// SPDX-License-Identifier: Apache-2.0

internal import Discovery
internal import Filesystem
internal import NIOPosix
internal import Relay
internal import Transport
internal import Trust

/// The components that serve clients, in a member and in a gateway.
struct ClientFacingComponents {
  let discovery: NodeDiscovery
  let admission: CallAdmission
  let hub: MessageHub
  let messagePermissions: MessageRelayServiceHandler.MessagePermissions
  let messageServiceHandler: MessageRelayServiceHandler
  /// Nil when this process has no filesystem service.
  let openFiles: OpenFiles?
  let files: FilesystemServiceHandler?
  let admissionPriorities: ConnectionPriorities
  let exposedServers: ExposedServers
}

extension Node {
  /// - Parameters:
  ///   - member: nil in a gateway.
  ///   - marks: returns the services that a principal's credential file names; nil when they are not known.
  ///   - startFrom: returns the processes from which a new process should start.
  func clientFacingComponents(
    _ context: NodeContext, _ discovery: NodeDiscovery, _ filesystem: FilesystemParts?, member: MemberComponents?,
    needs: ConnectionPriorities, marks: @escaping @Sendable (TreePath) -> [Trust.Service]?,
    startFrom: @escaping @Sendable () -> [(path: TreePath, addresses: [String])]
  ) -> ClientFacingComponents {
    var discovery = discovery
    let proofs: NodeProofs = NodeProofs(
      identity: context.identity, cluster: member?.sectors, trust: context.network.trust)
    discovery.proofs = proofs
    let hub = MessageHub(
      process: context.identity.credential.path, executor: EventLoopExecutor(context.eventLoops.next()))
    let exposedServers = ExposedServers()
    let openFiles = filesystem.map { context.network.makeOpenFiles(of: $0, in: hub.runtime, discovery.revocation) }
    var files: FilesystemServiceHandler?
    if let filesystem, let openFiles {
      files = FilesystemServiceHandler(
        filesystem, openFiles,
        introduction: .init(
          rootCertificate: context.identity.root.der, startFrom: startFrom,
          news: { proofs.news(byteCountMax: NodeProofs.joinPackageByteCountMax) }),
        traces: self.traces, watch: self.makeSessionOperationObserver(context.metrics))
    }
    let judge = MessageRelayServiceHandler.MessagePermissions(
      discovery.principals, home: hub.processDirectory, operators: discovery.operators,
      isRemoved: { [revocation = discovery.revocation] in await revocation.isRemovedOrReplaced($0) }, marks: marks)
    let hosts = HostDirectory(
      process: context.identity.credential.path, hub: hub, exposed: { exposedServers.listed },
      peers: PooledRelayPeers(context.network.pool))
    discovery.hostedServices = HostedServiceSearch(discovery.cluster, hosts)
    let admission: CallAdmission = CallAdmission(
      remotePrincipals: RemotePrincipalCheck(principals: discovery.principals, lookup: discovery.lookup),
      removal: member?.removal, protocolCheck: ProtocolCheck(context, servicesOfCaller: marks))
    var tables: [Trust.Service: any CallTable] = [.discovery: discovery.handler]
    tables[.filesystem] = files.map(OperationTable.files)
    tables[.sector] = member?.sectorHandler
    let messages = MessageRelayServiceHandler(
      hub, judge, own: BuiltInMessageServices(tables) { try await admission.admit($0) },
      router: MessageRouter(hosts, in: NodeMessageScope(discovery: discovery)), traces: self.traces)
    return ClientFacingComponents(
      discovery: discovery, admission: admission, hub: hub, messagePermissions: judge,
      messageServiceHandler: messages, openFiles: openFiles, files: files, admissionPriorities: needs,
      exposedServers: exposedServers)
  }
}
