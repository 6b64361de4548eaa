// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import GRPCCore
internal import Logging
internal import NIOCore
internal import Telemetry
internal import Traces
internal import Trust

extension Node {
  /// Sends traces to the collector until the task is cancelled. Returns at once when tracing is off.
  func exportTraces(of process: DomainPath, over eventLoops: any EventLoopGroup) async {
    if let fault = self.configuration.traceSettingsError {
      self.logger.warning("tracing is off, as a setting is wrong", metadata: ["error": "\(fault)"])
    }
    guard let settings = self.configuration.traces, let traces else { return }
    for variable in settings.ignored {
      self.logger.warning(
        "ignoring a variable of OpenTelemetry whose value is not supported",
        metadata: ["variable": "\(variable.name)", "supported": "\(variable.supported)"])
    }
    let collector: TraceCollectorClient
    do { collector = try TraceCollectorClient(settings, over: eventLoops) } catch {
      return self.logger.error("traces cannot be sent", metadata: ["error": "\(error)"])
    }
    self.logger.info(
      "sending traces",
      metadata: [
        "collector": "\(settings.collector.host):\(settings.collector.port)", "ratio": "\(settings.samplingRatio)",
      ])
    // Each key must be unique. The process's own values override those of the environment.
    var about = settings.attributes
    about["service.name"] = settings.service
    about["service.version"] = Release.name
    about["service.instance.id"] = "\(process.path)"
    about["blocktree.domain"] = "\(process.domain)"
    await TraceExport(
      recorder: traces, collector: collector, timeout: TimeAmount(settings.timeout),
      processAttributes: about.sorted { $0.key < $1.key }, logger: self.logger
    ).run()
  }
}

extension TraceRecorder {
  var families: [MetricFamily] {
    let counts = self.counts
    return [
      MetricFamily(
        "blocktree_trace_spans_sent_total", .counter, help: "Spans that the collector has accepted.",
        .integer(counts.sent)),
      MetricFamily(
        "blocktree_trace_spans_dropped_total", .counter,
        help: "Spans that were dropped, as the collector refused them or could not be reached for too long.",
        .integer(counts.dropped)),
      MetricFamily(
        "blocktree_trace_spans_waiting", .gauge, help: "Spans that wait to be sent to the collector.",
        .integer(UInt64(counts.waiting))),
    ]
  }
}
