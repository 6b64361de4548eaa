// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import CommandParsing
internal import FoundationEssentials

/// The options of every command.
struct GlobalOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "The profile directory (default: $BLOCKTREE_PROFILE, then $XDG_CONFIG_HOME/blocktree, then ~/.config/blocktree).",
      valueName: "dir"),
    completion: .directory)
  var profile: String?

  @Option(
    help: ArgumentHelp(
      "Start from this address instead of the profile's; may be repeated.", valueName: "host:port"))
  var address: [String] = []

  @Option(
    help: ArgumentHelp(
      "The DNS name for finding nodes if none can be reached, instead of the profile's.",
      valueName: "name"))
  var dns: String?

  @Option(
    help: ArgumentHelp(
      "Give up an operation after this time, such as 500ms, 5s, 2m or 1h. A transfer gives up only when no data has "
        + "arrived for that long.",
      valueName: "seconds"))
  var timeout = DurationArgument(seconds: 30)

  @Flag(help: "Make calls without the profile's identity.")
  var anonymous = false

  @Flag(help: "Print results as JSON.")
  var json = false

  /// The options above that take the next argument as their value.
  static let valueOptions: Set<String> = ["--profile", "--address", "--dns", "--timeout"]

  func validate() throws {
    guard self.timeout.seconds > 0, self.timeout.seconds <= 86_400 else {
      throw ValidationError("The timeout must be a number of seconds, at most 86400.")
    }
  }

  /// The path of the profile.
  var profileDirectory: String {
    self.profile ?? Profile.defaultDirectory(environment: ProcessInfo.processInfo.environment)
  }

  func loadProfile() throws -> Profile {
    var profile = try Profile(contentsOf: self.profileDirectory)
    if self.anonymous { profile = profile.anonymous }
    if !self.address.isEmpty { profile = try profile.starting(from: self.address) }
    if let dns { profile = try profile.finding(by: dns) }
    return profile
  }

  /// Updates the profile after a change in the domain. A failure is only printed, because the change cannot be undone.
  func updateProfile(_ body: @escaping @Sendable (_ directory: String) throws -> Bool) async {
    let directory = self.profileDirectory
    do {
      _ = try await LocalFile.onThread { try body(directory) }
    } catch {
      CommandOutput.printError(Terminal.escaped("btrpc: the profile could not be updated: \(error)"))
    }
  }

  var clientConfiguration: ClientConfiguration {
    // The user learns at once if all processes refuse the connection.
    let timeout = Duration.milliseconds(Int64(self.timeout.seconds * 1000))
    return ClientConfiguration(
      timeout: timeout, connectionPatience: .zero, reconnectionPatience: timeout,
      dnsServers: Self.dnsServers)
  }

  /// The DNS servers in `$BLOCKTREE_DNS_SERVERS`, which replace those of the system.
  private static var dnsServers: [String] {
    let servers = ProcessInfo.processInfo.environment["BLOCKTREE_DNS_SERVERS"] ?? ""
    return servers.split(separator: ",").map(String.init)
  }
}

/// A command that connects to a domain.
protocol ClientCommand: AsyncParsableCommand {
  var options: GlobalOptions { get }

  func run(_ client: Client) async throws
}

extension ClientCommand {
  func run() async throws { try await self.connectAndRun() }

  /// Connects, and runs the command.
  func connectAndRun() async throws {
    let profile = try self.options.loadProfile()
    if let reminder = profile.reminder() { CommandOutput.printError(Terminal.escaped("btrpc: \(reminder)")) }
    var configuration = self.options.clientConfiguration
    // Continue the trace of the calling program. `btrpc mount` and `btrpc web` do not do so, because they serve many
    // unrelated requests.
    configuration.traceparent = ProcessInfo.processInfo.environment["TRACEPARENT"]
    try await withClient(profile, configuration: configuration) { client in
      // On the event loop, calls need no hops between threads. Blocking file operations run on other threads.
      try await client.onEventLoop { try await self.run(client) }
    }
    if ContinueOnError.hasFailedPath.isSet { throw ExitCode.failure }
  }

  /// Runs `body` for each path. If there are several, an error is printed, and the others are still processed; see
  /// ``ContinueOnError/hasFailedPath``.
  func forEach<Path>(_ paths: [Path], _ body: (Path) async throws -> Void) async throws {
    for path in paths {
      do { try await body(path) } catch { try ContinueOnError.report(error, pathCount: paths.count) }
    }
  }
}
