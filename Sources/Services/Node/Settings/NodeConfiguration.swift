// SPDX-License-Identifier: Apache-2.0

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
  /// `threads`: the number of event loops.
  package var eventLoopCount: Int = ThreadCounts.thisMachine.eventLoops
  /// `shutdown.graceSeconds`: how long calls may continue after SIGTERM.
  package var gracePeriod = Duration.seconds(10)
  /// `store.checkpointBytes`: a checkpoint begins when the log has grown by this many bytes.
  package var checkpointBytes = 64 << 20
  /// `cluster.heartbeatMilliseconds`: how often the leader of a cluster sends a message. An election begins after 5 to
  /// 10 times as long without one, or up to 20 times while the cluster is idle. Must be the same on all members.
  /// `cluster.leases`: whether a leader may answer reads without asking the other members, relying on clocks: see
  /// docs/guarantees.md#leader-leases.
  package var timing = ClusterTiming()
  /// `cluster.seeds`: addresses of other members, or of nodes of the clusters above, if the known ones are outdated.
  var seeds: [NetworkAddress] = []
  /// `scrub.rateBytes`: how many bytes of the store are verified per second, in the background; 0 for none.
  /// `scrub.intervalHours`: how often the whole store is verified.
  var scrub = ScrubSchedule()
  /// `limits.…`: connections, idleSeconds.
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

  /// Settings from the command line, by name. Values are written as in the environment.
  package typealias Flags = [String: String]

  package init(
    flags: Flags, environment: [String: String], file: String?, directory: NodeDirectory
  ) throws(NodeError) {
    var files: [SettingsFile] = []
    if let file { files.append(try SettingsFile(file, hasState: false)) }
    guard OwnerOnlyFiles.exists(directory.stateFile) else {
      throw UnfinishedRestore.error(forMissingNodeAt: directory.path)
    }
    files.append(try SettingsFile(directory.stateFile, hasState: true))
    self.unknownSettings = UnknownSetting.find(in: environment) + files.flatMap(\.unknownSettings)
    let reader = SettingsReader(flags: flags, environment: environment, files: files)
    guard let listen = try reader.text("listen") else {
      throw .malformed(directory.stateFile, why: "it has no address to listen on")
    }
    guard let address = try? ListenAddress(parsing: listen) else {
      throw .setting("listen", expected: NetworkAddress.form)
    }
    self.listen = address
    if let level = try reader.text("log.level") {
      guard let level = Logger.Level(rawValue: level) else {
        throw .setting("log.level", expected: Logger.Level.allCases.map(\.rawValue).joined(separator: ", "))
      }
      self.logLevel = level
    }
    if let format = try reader.text("log.format") {
      guard let format = LogFormat(rawValue: format) else {
        throw .setting("log.format", expected: LogFormat.allCases.map(\.rawValue).joined(separator: ", "))
      }
      self.logFormat = format
    }
    self.eventLoopCount = try reader.number("threads", in: 1...64) ?? self.eventLoopCount
    if let seconds = try reader.number("shutdown.graceSeconds", in: 0...3_600) {
      self.gracePeriod = .seconds(seconds)
    }
    self.checkpointBytes =
      try reader.number("store.checkpointBytes", in: (1 << 20)...(1 << 30)) ?? self.checkpointBytes
    if let milliseconds = try reader.number("cluster.heartbeatMilliseconds", in: 5...10_000) {
      self.timing.heartbeatInterval = .milliseconds(milliseconds)
      self.timing.electionTimeout = .milliseconds(5 * milliseconds)...(.milliseconds(10 * milliseconds))
    }
    if try reader.flag("cluster.leases") ?? false {
      self.timing.clockDriftBound = ClusterTiming.unpausedClockDriftBound
    }
    if let rate = try reader.number("scrub.rateBytes", in: 0...(1 << 40)) {
      self.scrub.rate = UInt64(rate)
    }
    if let hours = try reader.number("scrub.intervalHours", in: 1...8_760) {
      self.scrub.interval = .seconds(hours * 3_600)
    }
    try self.readLimits(reader)
    self.seeds = try Self.addresses("cluster.seeds", reader) ?? []
    guard self.seeds.count <= SeedSearch.seedCountMax else {
      throw .setting("cluster.seeds", expected: "a list of at most \(SeedSearch.seedCountMax) addresses")
    }
    if let name = try reader.text("dns.name"), !name.isEmpty {
      do { self.domainName = try DNSName(parsing: name) } catch {
        throw .setting("dns.name", expected: "a name such as example.org")
      }
    }
    if let servers = try reader.text("dns.servers") {
      do { self.nameServers = try ResolverConfiguration.commaSeparatedServers(parsing: servers) } catch {
        throw .setting("dns.servers", expected: "ADDRESS:PORT, separated by commas")
      }
    }
    self.metricsListen = try Self.metricsAddress(reader)
    do { self.traces = try TraceSettings(reader, environment: environment) } catch {
      // The node can serve without tracing, and the variable may be meant for other programs.
      guard case .setting(let name, _) = error, name.hasPrefix("OTEL_") else { throw error }
      self.traceSettingsError = error
    }
    let overrides = SettingsReader(flags: flags, environment: environment, files: files.dropLast())
    if Self.asksForDetection(overrides, directory) {
      self.detectsAddress = self.listen.isWildcard
    } else {
      self.advertise = try Self.addresses("advertise", reader)
    }
  }

  private static func addresses(_ name: String, _ reader: SettingsReader) throws(NodeError) -> [NetworkAddress]? {
    try reader.read(name, expected: "a list of \(NetworkAddress.form)") {
      (value: SettingValue) -> [NetworkAddress]? in try? value.texts?.map { try NetworkAddress(parsing: $0) }
    }
  }

  /// - Parameter overrides: the settings without `node.json`.
  private static func asksForDetection(_ overrides: SettingsReader, _ directory: NodeDirectory) -> Bool {
    if let value = overrides["advertise"] { return value.texts == DetectedAddress.setting }
    // The node reports an invalid state when it starts.
    return (try? StoredNodeState(readingFrom: directory.stateFile))?.detectedAddress != nil
  }

  private mutating func readLimits(_ reader: SettingsReader) throws(NodeError) {
    self.limits.maxConnections = try reader.number("limits.connections", in: 1...65_536) ?? self.limits.maxConnections
    if let seconds = try reader.number("limits.idleSeconds", in: 1...86_400) {
      self.limits.serverIdleTimeout = .seconds(seconds)
    }
    self.limits.drainTimeout = self.gracePeriod
  }

  private static func metricsAddress(_ reader: SettingsReader) throws(NodeError) -> ListenAddress? {
    let (name, expected): (String, String) = ("metrics.listen", "\(NetworkAddress.form), or PORT")
    guard let text = try reader.read(name, expected: expected, { $0.addressOrPort }), !text.isEmpty else { return nil }
    let address = text.contains(":") ? text : "127.0.0.1:\(text)"
    do { return try ListenAddress(parsing: address) } catch { throw .setting(name, expected: expected) }
  }
}
