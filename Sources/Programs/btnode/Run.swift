// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Foundation
internal import Logging
internal import Node
internal import Transport
internal import Trust

struct Run: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "run",
    abstract: "Runs the process, until SIGTERM.",
    discussion: """
      When the process is ready, it prints one line on standard output: 'ready', the domain's id, the process's path, \
      and the address. Log lines go to standard error. SIGTERM and SIGINT shut it down cleanly; SIGHUP only writes a \
      line to the log. Under systemd, it reports that it is ready and alive (sd_notify).

      Settings come from flags, then from the environment (BLOCKTREE_LOG_LEVEL), then from the file of --config, such \
      as {"log": {"level": "debug"}}, then from DIR/node.json:

        listen, advertise, dns.name, dns.servers, threads, log.level, log.format,
        shutdown.graceSeconds, metrics.listen, traces.endpoint, traces.ratio,
        traces.paths, cluster.heartbeatMilliseconds, cluster.leases, cluster.seeds,
        scrub.rateBytes, scrub.intervalHours, limits.connections, limits.idleSeconds

      Without traces.endpoint, traces are sent to OTEL_EXPORTER_OTLP_ENDPOINT, if that is set.

      If advertise names the listening socket itself, it follows a change of listen.

      A process that waits for other processes counts as ready for systemd, and its status says what it waits for. A \
      change that cannot be committed delays the stop until two seconds after the grace period. It is not \
      acknowledged, but may take effect later.

      Other TLS clients must expect the TLS name that 'btrpc forward' prints:

        buf curl --protocol grpc --cacert DIR/root.pem --servername NAME \\
          https://HOST:PORT/grpc.health.v1.Health/Check

      To call as the owner, add --cert DIR/profile/credential.pem --key DIR/profile/key.pem.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(help: ArgumentHelp("A file of settings, as JSON.", valueName: "file"), completion: .file())
  var config: String?

  @Option(
    help: ArgumentHelp("Where to listen; port 0 chooses a free port.", valueName: "host:port"),
    transform: ListenAddress.parseArgument)
  var listen: ListenAddress?

  @Option(
    help: "The least severe level to log: trace, debug, info, notice, warning, error or critical.",
    completion: .list(Logger.Level.allCases.map(\.rawValue)), transform: Self.level)
  var logLevel: Logger.Level?

  @Option(help: "The format of the log; journal is for systemd.")
  var logFormat: NodeConfiguration.LogFormat?

  @Option(help: ArgumentHelp("How long calls may continue after SIGTERM.", valueName: "seconds"))
  var grace: Int?

  @Option(help: ArgumentHelp("The number of event loops.", valueName: "count"))
  var threads: Int?

  @Option(
    name: .customLong("checkpoint-bytes"),
    help: ArgumentHelp(
      "Size of the store's log after which a checkpoint begins.", valueName: "bytes", visibility: .hidden))
  var logBytesBeforeCheckpoint: String?

  func run() async throws {
    OpenFileLimit.raise()
    let directory = NodeDirectory(self.directoryOption.directory)
    let configuration = try await withUsageErrors(self.givenOptionsBySetting) {
      try NodeConfiguration(
        flags: self.flags, environment: ProcessInfo.processInfo.environment, file: self.config, directory: directory)
    }
    let logger = Logger(label: "btnode") { _ in
      LineLogHandler(level: configuration.logLevel, format: configuration.logFormat)
    }
    for setting in configuration.unknownSettings {
      logger.warning(
        "ignoring an unknown setting",
        metadata: ["setting": "\(setting.name)", "nearest": "\(setting.nearest)", "source": "\(setting.source)"])
    }
    let manager = SystemdNotifier(
      environment: ProcessInfo.processInfo.environment, process: ProcessInfo.processInfo.processIdentifier)
    try await Node(directory, configuration, logger: logger, manager: manager).run { ready in
      let addresses = ready.addresses.map(\.description).joined(separator: " ")
      Output.line("ready \(ready.domain) \(ready.process) \(addresses)")
    }
  }

  private static func level(_ text: String) throws -> Logger.Level {
    guard let level = Logger.Level(rawValue: text) else {
      throw ValidationError("'\(text)' is not one of \(Logger.Level.allCases.map(\.rawValue).joined(separator: ", ")).")
    }
    return level
  }

  private static let optionsBySetting = [
    "listen": "--listen", "log.level": "--log-level", "log.format": "--log-format", "shutdown.graceSeconds": "--grace",
    "threads": "--threads", "store.checkpointBytes": "--checkpoint-bytes",
  ]

  /// The options that were given, by setting. They override all other sources, so the value of such a setting comes
  /// from its option.
  private var givenOptionsBySetting: [String: String] {
    let flags = self.flags
    return Self.optionsBySetting.filter { flags[$0.key] != nil }
  }

  private var flags: NodeConfiguration.Flags {
    var flags: NodeConfiguration.Flags = [:]
    if let listen { flags["listen"] = listen.description }
    if let logLevel { flags["log.level"] = logLevel.rawValue }
    if let logFormat { flags["log.format"] = logFormat.rawValue }
    if let grace { flags["shutdown.graceSeconds"] = String(grace) }
    if let threads { flags["threads"] = String(threads) }
    if let logBytesBeforeCheckpoint { flags["store.checkpointBytes"] = logBytesBeforeCheckpoint }
    return flags
  }
}

extension NodeConfiguration.LogFormat: ExpressibleByArgument {}
