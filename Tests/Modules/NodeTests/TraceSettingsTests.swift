// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import Node

@Suite("Settings for traces", .timed)
struct TraceSettingsTests {
  private func configuration(_ environment: [String: String]) async throws -> NodeConfiguration {
    let node = try await NodeUnderTest.initialized()
    return try NodeConfiguration(
      flags: [:], environment: environment, file: nil, directory: NodeDirectory(node.directory))
  }

  private func settings(_ environment: [String: String]) async throws -> TraceSettings? {
    try await self.configuration(environment).traces
  }

  @Test("Without a collector nothing is traced")
  func off() async throws {
    #expect(try await self.settings([:]) == nil)
    #expect(try await self.settings(["BLOCKTREE_TRACES_RATIO": "1"]) == nil)
    // An empty value disables the machine-wide setting for this program.
    let both = ["BLOCKTREE_TRACES_ENDPOINT": "", "OTEL_EXPORTER_OTLP_ENDPOINT": "http://collector:4318"]
    #expect(try await self.settings(both) == nil)
  }

  @Test("OpenTelemetry's variables apply where the node's own are not set")
  func openTelemetry() async throws {
    var environment = [
      "OTEL_EXPORTER_OTLP_ENDPOINT": "http://collector:4318", "OTEL_SERVICE_NAME": "files",
      "OTEL_EXPORTER_OTLP_HEADERS": "authorization=Basic%20eDp5,x-team = storage",
      "OTEL_EXPORTER_OTLP_CERTIFICATE": "/etc/collector.pem",
    ]
    let settings = try #require(try await self.settings(environment))
    #expect(settings.collector == TraceSettings.Collector("http://collector:4318/v1/traces", isWhole: true))
    #expect(settings.samplingRatio == 0.01 && !settings.showsPaths && settings.service == "files")
    #expect(settings.headers.map(\.name) == ["authorization", "x-team"])
    #expect(settings.certificateAuthorityFile == "/etc/collector.pem")
    #expect(settings.headers.map(\.value) == ["Basic eDp5", "storage"])
    environment["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"] = "https://other/take"
    let whole = try #require(try await self.settings(environment)?.collector)
    #expect(whole.host == "other" && whole.port == 443 && whole.isSecure && whole.path == "/take")
    environment["BLOCKTREE_TRACES_ENDPOINT"] = "http://[::1]:4318/base/"
    let elsewhere = try #require(try await self.settings(environment))
    let own = elsewhere.collector
    #expect(own.host == "::1" && own.port == 4318 && !own.isSecure && own.path == "/base/v1/traces")
    // The key for one collector is not sent to another.
    #expect(elsewhere.headers.isEmpty)
  }

  @Test("Variables for traces override general ones, and empty ones count as unset")
  func forTraces() async throws {
    var environment = [
      "OTEL_EXPORTER_OTLP_ENDPOINT": "http://collector:4318", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "",
      "OTEL_EXPORTER_OTLP_HEADERS": "api-key=all", "OTEL_EXPORTER_OTLP_TRACES_HEADERS": "api-key=a%2Cb%3D,",
      "OTEL_EXPORTER_OTLP_CERTIFICATE": "/all.pem", "OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE": "/traces.pem",
      "OTEL_EXPORTER_OTLP_TIMEOUT": "1", "OTEL_EXPORTER_OTLP_TRACES_TIMEOUT": "2500",
      "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc", "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": "http/json",
      "OTEL_TRACES_EXPORTER": "", "OTEL_SDK_DISABLED": "",
    ]
    let settings = try #require(try await self.settings(environment))
    #expect(settings.headers == [NamedValue(name: "api-key", value: "a,b=")])
    #expect(settings.certificateAuthorityFile == "/traces.pem" && settings.timeout == .milliseconds(2500))
    #expect(settings.ignored.isEmpty)
    for name in environment.keys where name.contains("_TRACES_") { environment[name] = "" }
    let general = try #require(try await self.settings(environment))
    #expect(general.headers.map(\.value) == ["all"])
    #expect(general.certificateAuthorityFile == "/all.pem" && general.timeout == .milliseconds(1))
    #expect(general.ignored.map(\.name) == ["OTEL_EXPORTER_OTLP_PROTOCOL"])
  }

  @Test("The process is named after OTEL_SERVICE_NAME, or else OTEL_RESOURCE_ATTRIBUTES")
  func attributes() async throws {
    var environment = [
      "BLOCKTREE_TRACES_ENDPOINT": "http://a:1",
      "OTEL_RESOURCE_ATTRIBUTES": "service.name=files, deployment.environment.name = two%20words",
    ]
    let settings = try #require(try await self.settings(environment))
    #expect(settings.service == "files")
    #expect(settings.attributes["deployment.environment.name"] == "two words")
    environment["OTEL_SERVICE_NAME"] = "storage"
    #expect(try await self.settings(environment)?.service == "storage")
  }

  @Test(
    "Unsupported values are ignored and reported",
    arguments: [
      ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf", "http/json"),
      ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "grpc", "http/json"),
      ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s", "a number of milliseconds"),
      ("OTEL_RESOURCE_ATTRIBUTES", "files", "name=value,name=value"),
      ("OTEL_RESOURCE_ATTRIBUTES", "a=%zz", "name=value,name=value"),
      ("OTEL_RESOURCE_ATTRIBUTES", String(repeating: "a=b,", count: 129), "name=value,name=value"),
    ])
  func ignored(name: String, value: String, supported: String) async throws {
    let settings = try #require(try await self.settings(["OTEL_EXPORTER_OTLP_ENDPOINT": "http://a:1", name: value]))
    #expect(settings.ignored == [TraceSettings.IgnoredVariable(name: name, supported: supported)])
    #expect(settings.service == "btnode" && settings.attributes.isEmpty && settings.timeout == .seconds(10))
  }

  @Test(
    "Malformed settings prevent the start",
    arguments: [
      ["BLOCKTREE_TRACES_ENDPOINT": "127.0.0.1:4318"], ["BLOCKTREE_TRACES_ENDPOINT": "grpc://collector:4317"],
      ["BLOCKTREE_TRACES_ENDPOINT": "http://"], ["BLOCKTREE_TRACES_ENDPOINT": "http://a:70000"],
      ["BLOCKTREE_TRACES_ENDPOINT": "http://a:1", "BLOCKTREE_TRACES_RATIO": "2"],
      ["BLOCKTREE_TRACES_ENDPOINT": "http://a:1", "BLOCKTREE_TRACES_RATIO": "half"],
    ])
  func malformed(environment: [String: String]) async throws {
    await #expect(throws: NodeError.self) { try await self.settings(environment) }
  }

  @Test(
    "OpenTelemetry variables that disable traces or are meant for other programs do not prevent the start",
    arguments: [
      (["OTEL_EXPORTER_OTLP_ENDPOINT": "collector:4317"], true),
      (["OTEL_EXPORTER_OTLP_ENDPOINT": "http://a:1", "OTEL_EXPORTER_OTLP_HEADERS": "secret"], true),
      (["OTEL_EXPORTER_OTLP_ENDPOINT": "http://a:1", "OTEL_EXPORTER_OTLP_TRACES_HEADERS": "a b=c"], true),
      (["BLOCKTREE_TRACES_ENDPOINT": "http://a:1", "OTEL_EXPORTER_OTLP_HEADERS": "a=b%0d%0ac"], true),
      (["OTEL_EXPORTER_OTLP_ENDPOINT": "http://a:1", "OTEL_TRACES_EXPORTER": "none"], false),
      (["OTEL_EXPORTER_OTLP_ENDPOINT": "http://a:1", "OTEL_SDK_DISABLED": "true"], false),
    ])
  func others(environment: [String: String], isFault: Bool) async throws {
    let configuration = try await self.configuration(environment)
    #expect(configuration.traces == nil)
    #expect((configuration.traceSettingsError != nil) == isFault)
  }
}
