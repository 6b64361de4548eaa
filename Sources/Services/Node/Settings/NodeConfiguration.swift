// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
package import Configuration
internal import FoundationEssentials
package import Logging
internal import Resolver
package import Sectors
internal import Support
package import Transport
package import Trust

/// The settings of a running node: from flags, then the environment, then a file named by `--config`, then `node.json`.
/// A setting `store.checkpointBytes` is `BLOCKTREE_STORE_CHECKPOINT_BYTES` in the environment, and
/// `{"store": {"checkpointBytes": …}}` in a file. A malformed setting prevents the node from starting.
///
/// The manual and the help omit settings that no operator needs. These are still accepted, because existing files and
/// scripts may contain them.
package struct NodeConfiguration: Sendable {
  package enum LogFormat: String, Sendable, CaseIterable {
    case text, json, journal
  }

  /// `listen`: the address to listen on; port 0 for any free port.
  package var listen: ListenAddress
  /// `advertise`: the addresses that other processes should dial; nil for those that the process listens on. They are
  /// published in the process's credential file soon after the start.
  package var advertise: [NetworkAddress]?
  /// Whether the published address follows the machine. `advertise` is nil then.
  var detectsAddress: Bool = false
  /// `log.level`: trace, debug, info, notice, warning, error or critical.
  package var logLevel = Logger.Level.info
  /// `log.format`: text, json or journal.
  package var logFormat = LogFormat.text
  /// `threads`: the number of event loops. With few cores, one busy thread is faster than two that wake each other.
  package var eventLoopCount = 1
  /// `shutdown.graceSeconds`: how long calls may continue after SIGTERM.
  package var gracePeriod = Duration.seconds(10)
  /// `store.checkpointBytes`: a checkpoint begins when the log has grown by this many bytes.
  package var checkpointBytes = 64 << 20
  /// `cluster.heartbeatMilliseconds`: how often the leader of a cluster sends a message. An election begins after 5 to
  /// 10 times as long without one, or up to 20 times while the cluster is idle. Must be the same on all members.
  /// `cluster.leases`: whether a leader may answer reads without asking the other members, relying on clocks: see
  /// docs/reads.md.
  package var timing = ClusterTiming()
  /// `scrub.rateBytes`: how many bytes of the store are verified per second, in the background; 0 for none.
  /// `scrub.intervalHours`: how often the whole store is verified.
  var scrub = ScrubSchedule()
  /// `limits.…`: connections, handshakes, handshakeSeconds, idleSeconds, messageBytes, streamsPerConnection.
  package var limits = TransportLimits()

  /// `dns.name`: the domain's name in DNS, used to find processes of the root directory when no process above can be
  /// reached; nil for none.
  var domainName: DNSName?
  /// `dns.servers`: a list of `address:port`, separated by commas; empty for the servers of the system.
  var nameServers: [NameServer] = []
  /// `metrics.listen`: the address where every machine can read metrics, without TLS; nil for none. A port alone means
  /// that port of 127.0.0.1.
  package var metricsListen: ListenAddress?
  /// `traces.…`: endpoint, ratio, paths. Nil when tracing is off.
  package var traces: TraceSettings?
  /// Why tracing is off although the environment names a collector for all programs.
  package var traceSettingsError: NodeError?
  /// Settings without effect, for the log.
  package let unknownSettings: [UnknownSetting]

  /// Settings from the command line, by name.
  package typealias Flags = [String: ConfigContent]

  package init(
    flags: Flags, environment: [String: String], file: String?, directory: NodeDirectory
  ) async throws(NodeError) {
    var files: [SettingsFile] = []
    if let file { files.append(try await SettingsFile(file, hasState: false)) }
    guard OwnerOnlyFiles.exists(directory.stateFile) else { throw .notANode(directory.path) }
    files.append(try await SettingsFile(directory.stateFile, hasState: true))
    self.unknownSettings = UnknownSetting.find(in: environment) + files.flatMap(\.unknownSettings)
    let reader = Self.reader(flags: flags, environment: environment, files: files)
    guard let listen = try await Self.text("listen", reader) else {
      throw .malformed(directory.stateFile, why: "it has no address to listen on")
    }
    guard let address = try? ListenAddress(parsing: listen) else {
      throw .setting("listen", expected: NetworkAddress.form)
    }
    self.listen = address
    if let level = try await Self.text("log.level", reader) {
      guard let level = Logger.Level(rawValue: level) else {
        throw .setting("log.level", expected: Logger.Level.allCases.map(\.rawValue).joined(separator: ", "))
      }
      self.logLevel = level
    }
    if let format = try await Self.text("log.format", reader) {
      guard let format = LogFormat(rawValue: format) else {
        throw .setting("log.format", expected: LogFormat.allCases.map(\.rawValue).joined(separator: ", "))
      }
      self.logFormat = format
    }
    self.eventLoopCount = try await Self.number("threads", reader, in: 1...64) ?? self.eventLoopCount
    if let seconds = try await Self.number("shutdown.graceSeconds", reader, in: 0...3_600) {
      self.gracePeriod = .seconds(seconds)
    }
    self.checkpointBytes =
      try await Self.number("store.checkpointBytes", reader, in: (1 << 20)...(1 << 30)) ?? self.checkpointBytes
    if let milliseconds = try await Self.number("cluster.heartbeatMilliseconds", reader, in: 5...10_000) {
      self.timing.heartbeatInterval = .milliseconds(milliseconds)
      self.timing.electionTimeout = .milliseconds(5 * milliseconds)...(.milliseconds(10 * milliseconds))
    }
    if try await Self.flag("cluster.leases", reader) ?? false {
      self.timing.clockDriftBound = ClusterTiming.unpausedClockDriftBound
    }
    if let rate = try await Self.number("scrub.rateBytes", reader, in: 0...(1 << 40)) {
      self.scrub.rate = UInt64(rate)
    }
    if let hours = try await Self.number("scrub.intervalHours", reader, in: 1...8_760) {
      self.scrub.interval = .seconds(hours * 3_600)
    }
    try await self.readLimits(reader)
    if let name = try await Self.text("dns.name", reader), !name.isEmpty {
      do { self.domainName = try DNSName(parsing: name) } catch {
        throw .setting("dns.name", expected: "a name such as example.org")
      }
    }
    if let servers = try await Self.text("dns.servers", reader) {
      do { self.nameServers = try ResolverConfiguration.commaSeparatedServers(parsing: servers) } catch {
        throw .setting("dns.servers", expected: "ADDRESS:PORT, separated by commas")
      }
    }
    self.metricsListen = try await Self.metricsAddress(reader)
    do { self.traces = try await TraceSettings(reader, environment: environment) } catch {
      // The node can serve without tracing, and the variable may be meant for other programs.
      guard case .setting(let name, _) = error, name.hasPrefix("OTEL_") else { throw error }
      self.traceSettingsError = error
    }
    let overrides: ConfigReader = Self.reader(flags: flags, environment: environment, files: files.dropLast())
    if await Self.asksForDetection(overrides, directory) {
      self.detectsAddress = self.listen.isWildcard
    } else {
      self.advertise = try await Self.addresses("advertise", reader)
    }
  }

  /// - Parameter overrides: the settings without `node.json`.
  private static func asksForDetection(_ overrides: ConfigReader, _ directory: NodeDirectory) async -> Bool {
    do {
      if let texts = try await overrides.fetchStringArray(forKey: Self.key("advertise")) {
        return texts == DetectedAddress.setting
      }
      return try StoredNodeState(readingFrom: directory.stateFile).detectedAddress != nil
    } catch {
      // Reading the addresses or the state reports the error.
      return false
    }
  }

  private mutating func readLimits(_ reader: ConfigReader) async throws(NodeError) {
    let bounds: [(String, WritableKeyPath<TransportLimits, Int>, ClosedRange<Int>)] = [
      ("limits.connections", \.maxConnections, 1...65_536),
      ("limits.handshakes", \.maxConcurrentHandshakes, 1...65_536),
      ("limits.messageBytes", \.maxMessageByteCount, (64 << 10)...(64 << 20)),
      ("limits.streamsPerConnection", \.maxConcurrentStreams, 1...65_536),
    ]
    for (name, field, range) in bounds {
      if let number = try await Self.number(name, reader, in: range) { self.limits[keyPath: field] = number }
    }
    if let seconds = try await Self.number("limits.handshakeSeconds", reader, in: 1...600) {
      self.limits.handshakeTimeout = .seconds(seconds)
    }
    if let seconds = try await Self.number("limits.idleSeconds", reader, in: 1...86_400) {
      self.limits.serverIdleTimeout = .seconds(seconds)
    }
    self.limits.drainTimeout = self.gracePeriod
  }

  // MARK: Reading

  private static func reader(flags: Flags, environment: [String: String], files: [SettingsFile]) -> ConfigReader {
    var values: [AbsoluteConfigKey: ConfigValue] = [:]
    for (name, content) in flags {
      values[AbsoluteConfigKey(ConfigKey(name))] = ConfigValue(content, isSecret: false)
    }
    let providers: [any ConfigProvider] = [
      InMemoryProvider(name: "flags", values: values),
      EnvironmentVariablesProvider(environmentVariables: environment).prefixKeys(with: "blocktree"),
    ]
    return ConfigReader(providers: providers + files.map(\.provider))
  }

  private static func key(_ name: String) -> ConfigKey {
    assert(UnknownSetting.knownNames.contains(name))
    return ConfigKey(name)
  }

  static func text(_ name: String, _ reader: ConfigReader) async throws(NodeError) -> String? {
    do { return try await reader.fetchString(forKey: Self.key(name)) } catch {
      throw .setting(name, expected: "text")
    }
  }

  private static func number(
    _ name: String, _ reader: ConfigReader, in range: ClosedRange<Int>
  ) async throws(NodeError) -> Int? {
    var number: Int?
    do { number = try await reader.fetchInt(forKey: Self.key(name)) } catch {
      guard name.hasSuffix("Bytes") else { throw .setting(name, expected: "a number") }
      guard let text = try? await Self.text(name, reader), let size = ByteSize.parse(text) else {
        throw .setting(name, expected: ByteSize.form)
      }
      number = Int(clamping: size)
    }
    guard let number else { return nil }
    guard range.contains(number) else {
      throw .setting(name, expected: "from \(range.lowerBound) to \(range.upperBound)")
    }
    return number
  }

  static func flag(_ name: String, _ reader: ConfigReader) async throws(NodeError) -> Bool? {
    do { return try await reader.fetchBool(forKey: Self.key(name)) } catch {
      throw .setting(name, expected: "true or false")
    }
  }

  private static func metricsAddress(_ reader: ConfigReader) async throws(NodeError) -> ListenAddress? {
    let name = "metrics.listen"
    guard let text = try await Self.text(name, reader), !text.isEmpty else { return nil }
    let address = text.contains(":") ? text : "127.0.0.1:\(text)"
    do { return try ListenAddress(parsing: address) } catch {
      throw .setting(name, expected: "\(NetworkAddress.form), or PORT")
    }
  }

  private static func addresses(_ name: String, _ reader: ConfigReader) async throws(NodeError) -> [NetworkAddress]? {
    let texts: [String]?
    do { texts = try await reader.fetchStringArray(forKey: Self.key(name)) } catch {
      throw .setting(name, expected: "a list of \(NetworkAddress.form)")
    }
    guard let texts else { return nil }
    var addresses: [NetworkAddress] = []
    for text in texts {
      guard let address = try? NetworkAddress(parsing: text) else {
        throw .setting(name, expected: "a list of \(NetworkAddress.form)")
      }
      addresses.append(address)
    }
    return addresses
  }
}
