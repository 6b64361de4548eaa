// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import ServiceLifecycle
internal import Telemetry
internal import Transport

extension Node {
  /// Counts the many operations of session streams only if metrics can be read.
  func makeSessionOperationObserver(_ registry: MetricsRegistry) -> any OperationObserver {
    SessionOperationObserver(self.configuration.metricsListen.map { _ in CallMetrics(registry) }, logger: self.logger)
  }

  /// The service for metrics; empty, unless an address for them is set. It runs as long as calls are answered.
  func metricsServices(_ server: NodeServer) -> [any ServiceLifecycle.Service] {
    guard let listen = self.configuration.metricsListen else { return [] }
    let (context, cluster) = (server.context, server.components.member?.sectors)
    let metrics = NodeMetrics(
      registry: context.metrics, start: context.start, credential: context.identity.credential,
      connections: server.transport.connections, cluster: cluster, filesystem: server.components.filesystem,
      scrub: server.components.member?.scrub, transfers: server.components.member?.transfers, traces: self.traces)
    let endpoint = MetricsEndpoint(
      listen: listen, eventLoops: context.eventLoops, pool: context.pool, logger: self.logger,
      metricsText: metrics.metricsText)
    guard let cluster else { return [endpoint] }
    return [endpoint, UntilShutdown(LeaderChangeCounter(replica: cluster.replica, registry: context.metrics).run)]
  }
}
