// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// The destination of traces, and their content.
package struct TraceSettings: Hashable, Sendable {
  /// The address where a collector accepts OTLP over HTTP.
  package struct Collector: Hashable, Sendable {
    package let host: String
    package let port: Int
    package let isSecure: Bool
    /// The path, in its encoded form.
    package let path: String

    /// - Parameter isWhole: whether the address includes the path for traces. If not, the path is added.
    package init?(_ text: String, isWhole: Bool = false) {
      guard let url = URL(string: text), let scheme = url.scheme?.lowercased(), ["http", "https"].contains(scheme),
        let host = url.host, !host.isEmpty, url.user == nil, url.query == nil, url.fragment == nil
      else { return nil }
      self.isSecure = scheme == "https"
      self.port = url.port ?? (self.isSecure ? 443 : 80)
      guard (1...65_535).contains(self.port) else { return nil }
      self.host = host.trimming("[", "]")
      let base = url.path(percentEncoded: true)
      self.path = isWhole ? (base.isEmpty ? "/" : base) : (base.hasSuffix("/") ? base : base + "/") + "v1/traces"
    }

    static let form = "http://HOST:PORT or https://HOST:PORT"
  }

  /// `traces.endpoint`, or OpenTelemetry's variables for it: `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT` or
  /// `OTEL_EXPORTER_OTLP_ENDPOINT` in the environment.
  package var collector: Collector
  /// `traces.ratio`: the share of requests that are sampled if their callers have not begun a trace.
  package var samplingRatio = 0.01
  /// `traces.paths`: whether spans contain the paths of files.
  package var showsPaths = false
  /// The attribute `service.name` for the collector, from `OTEL_SERVICE_NAME` or `OTEL_RESOURCE_ATTRIBUTES`.
  package var service = "btnode"
  /// `OTEL_RESOURCE_ATTRIBUTES`: further attributes of this process for the collector.
  package var attributes: [String: String] = [:]
  /// `OTEL_EXPORTER_OTLP_TRACES_HEADERS`, or `OTEL_EXPORTER_OTLP_HEADERS`: sent with each request, for example an
  /// access key for the collector.
  package var headers: [NamedValue] = []
  /// `OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE`, or `OTEL_EXPORTER_OTLP_CERTIFICATE`: a file with the certificate
  /// authorities for a collector with TLS, in place of the system's.
  package var certificateAuthorityFile: String?
  /// `OTEL_EXPORTER_OTLP_TRACES_TIMEOUT`, or `OTEL_EXPORTER_OTLP_TIMEOUT`, in milliseconds: the timeout for one
  /// request.
  package var timeout = Duration.seconds(10)
  private static let timeoutMax = Duration.seconds(3_600)

  /// A variable of OpenTelemetry whose value is not supported.
  package struct IgnoredVariable: Hashable, Sendable {
    package let name: String
    package let supported: String
  }

  /// Variables that have no effect, for the log.
  package private(set) var ignored: [IgnoredVariable] = []

  /// Returns nil when tracing is off.
  ///
  /// - Throws: `NodeError.setting`. The name begins with `OTEL_` for a variable of OpenTelemetry, which may be meant
  ///   for other programs.
  init?(_ reader: SettingsReader, environment: [String: String]) throws(NodeError) {
    let variables = OpenTelemetryVariables(environment: environment)
    let own = try reader.text("traces.endpoint")
    guard let collector = try Self.collector(own, variables) else { return nil }
    self.collector = collector
    let ratio = try reader.read("traces.ratio", expected: "a number from 0 to 1") { (value: SettingValue) -> Double? in
      value.real.flatMap { (0...1).contains($0) ? $0 : nil }
    }
    if let ratio { self.samplingRatio = ratio }
    self.showsPaths = try reader.flag("traces.paths") ?? false
    self.readAttributes(variables)
    // If both name a collector, the variables describe another one, and its access key must not be sent to ours.
    if own == nil || Self.endpoint(variables) == nil { try self.readExporter(variables) }
  }

  private static func endpoint(_ variables: OpenTelemetryVariables) -> OpenTelemetryVariables.Variable? {
    variables.first("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
  }

  private static func collector(
    _ own: String?, _ variables: OpenTelemetryVariables
  ) throws(NodeError) -> Collector? {
    if let text = own {
      // An empty setting turns tracing off, even if the environment names a collector.
      if text.isEmpty { return nil }
      guard let collector = Collector(text) else { throw .setting("traces.endpoint", expected: Collector.form) }
      return collector
    }
    let exporters = variables.first("OTEL_TRACES_EXPORTER")?.value ?? "otlp"
    guard variables.first("OTEL_SDK_DISABLED")?.value.lowercased() != "true", exporters.contains("otlp"),
      let endpoint = Self.endpoint(variables)
    else { return nil }
    let isWhole = endpoint.name == "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
    guard let collector = Collector(endpoint.value, isWhole: isWhole) else {
      throw .setting(endpoint.name, expected: Collector.form)
    }
    return collector
  }

  private mutating func readAttributes(_ variables: OpenTelemetryVariables) {
    if let variable = variables.first("OTEL_RESOURCE_ATTRIBUTES") {
      if let list = variable.list {
        self.attributes = Dictionary(list.map { ($0.name, $0.value) }, uniquingKeysWith: { $1 })
      } else {
        self.ignore(variable, supported: OpenTelemetryVariables.Variable.listSyntaxHint)
      }
    }
    let service = variables.first("OTEL_SERVICE_NAME")?.value ?? self.attributes["service.name"]
    if let service, !service.isEmpty { self.service = service }
  }

  /// Reads how requests are sent to the collector.
  private mutating func readExporter(_ variables: OpenTelemetryVariables) throws(NodeError) {
    self.certificateAuthorityFile =
      variables.first("OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE", "OTEL_EXPORTER_OTLP_CERTIFICATE")?.value
    if let variable = variables.first("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "OTEL_EXPORTER_OTLP_HEADERS") {
      guard let list = variable.list, list.allSatisfy(\.isValidHeader) else {
        throw .setting(variable.name, expected: OpenTelemetryVariables.Variable.listSyntaxHint)
      }
      self.headers = list
    }
    if let variable = variables.first("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "OTEL_EXPORTER_OTLP_TIMEOUT") {
      if let milliseconds = UInt32(variable.value) {
        // In OpenTelemetry, 0 means no limit. Here, it means the longest timeout.
        self.timeout = milliseconds == 0 ? Self.timeoutMax : min(.milliseconds(milliseconds), Self.timeoutMax)
      } else {
        self.ignore(variable, supported: "a number of milliseconds")
      }
    }
    if let variable = variables.first("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"),
      variable.value.lowercased() != "http/json"
    {
      self.ignore(variable, supported: "http/json")
    }
  }

  private mutating func ignore(_ variable: OpenTelemetryVariables.Variable, supported: String) {
    self.ignored.append(IgnoredVariable(name: variable.name, supported: supported))
  }
}

extension String {
  /// Removes these characters from the beginning and the end.
  fileprivate func trimming(_ first: Character, _ last: Character) -> String {
    var text = self[...]
    while text.first == first { text.removeFirst() }
    while text.last == last { text.removeLast() }
    return String(text)
  }
}
