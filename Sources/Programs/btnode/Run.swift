// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import CommandParsing
internal import Foundation
internal import Logging
internal import Node
internal import Transport
internal import Trees
internal import Trust

struct Run: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "run",
    abstract: "Run a node until it is stopped.",
    discussion: """
      EXAMPLES:
        btnode run --dir home
        btnode run --dir home --log-level debug --grace 30s

      The node logs to standard error. On standard output, it prints 'ready', the domain's id, its path and its \
      address. See docs/settings.md.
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

  @Option(help: ArgumentHelp("How long calls may continue after SIGTERM, such as 30s or 2m.", valueName: "seconds"))
  var grace: DurationArgument?

  @Option(help: ArgumentHelp("The number of event loops. Default: half of the cores, up to 4.", valueName: "count"))
  var threads: Int?

  func run() async throws {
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
      Output.line(Terminal.escaped("ready \(ready.domain) \(ready.process) \(addresses)"))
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
    "threads": "--threads",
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
    // The setting takes whole seconds, and refuses a number that is too large for them.
    if let seconds = self.grace?.seconds.rounded(.awayFromZero) {
      flags["shutdown.graceSeconds"] = Int(exactly: seconds).map { "\($0)" } ?? "\(seconds)"
    }
    if let threads { flags["threads"] = String(threads) }
    return flags
  }
}

extension NodeConfiguration.LogFormat: ExpressibleByArgument {}
