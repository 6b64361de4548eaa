// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc find`
struct FindProcessesCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "find",
    abstract: "Find the nodes and programs that host a service, by path.",
    discussion: """
      EXAMPLES:
        btrpc find nearest --scope /home/ann --service filesystem
        btrpc find contained --scope /site-b

      The result includes programs that are not running. The exit status is 1 if it is empty. \
      See docs/delegation.md#discovery.
      """,
    subcommands: [FindProcessesInDirectory.self, FindNearestProcesses.self])
}

/// The options of `btrpc find contained` and `btrpc find nearest`.
struct FindProcessesOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp("The path of a file or directory.", valueName: "path"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var scope: RemotePath

  @Option(
    help: ArgumentHelp(
      "The service, such as filesystem, or one that a program hosts (default: any).", valueName: "name"),
    completion: .list(["filesystem", "sector"]))
  var service: String?

  @Flag(help: "Print each node that was asked, and its response, on standard error.")
  var explain = false

  func run(_ kind: FindKind, _ client: Client, json: Bool) async throws {
    let result = try await withErrorPath(self.scope.text) {
      try await client.find(kind, service: self.service, scope: self.scope.text)
    }
    if json { return try JSONOutput.print(FindReport(result, explains: self.explain)) }
    if self.explain {
      for (number, line) in FindReport.lines(result.steps).enumerated() {
        CommandOutput.printError("\(number + 1). \(line)")
      }
    }
    let found = result.found
    if found.isStale {
      CommandOutput.printNote(
        "this may be stale, as some nodes cannot be asked", about: found.directory ?? self.scope.text)
    }
    let header = ["Path", "Services", "Addresses"]
    let rows = found.processes.map {
      [$0.path, $0.services.joined(separator: ","), $0.addresses.joined(separator: ",")].map(Terminal.escaped)
    }
    if !rows.isEmpty { for line in Format.table([header] + rows) { try CommandOutput.printLine(line) } }
    if rows.isEmpty {
      CommandOutput.flushQuietly()
      CommandOutput.printError("btrpc: no node hosts this service there")
      throw ExitCode.failure
    }
  }
}

/// `btrpc find contained`: finds all processes directly in a directory.
struct FindProcessesInDirectory: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "contained",
    abstract: "Find the nodes and programs directly in a directory.",
    discussion: """
      EXAMPLES:
        btrpc find contained --scope /site-b --service sector
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var find: FindProcessesOptions

  func run(_ client: Client) async throws {
    try await self.find.run(.contained, client, json: self.options.json)
  }
}

/// `btrpc find nearest`: finds the processes in the nearest directory that has any, at or above a path.
struct FindNearestProcesses: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "nearest",
    abstract: "Find the nodes and programs that are nearest to a path.",
    discussion: """
      EXAMPLES:
        btrpc find nearest --scope /site-b --service filesystem --explain

      The search goes up from the path to the first directory with a match.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var find: FindProcessesOptions

  func run(_ client: Client) async throws {
    try await self.find.run(.nearest, client, json: self.options.json)
  }
}

/// The result of a query, as printed.
struct FindReport: Encodable {
  struct Process: Encodable {
    var path: String
    var services: [String]
    var addresses: [String]

    init(_ process: FoundProcess) {
      self.path = process.path
      self.services = process.services
      self.addresses = process.addresses
    }
  }

  struct Step: Encodable {
    var directory: String
    /// The process that answered.
    var process: String?
    /// `asking`, `redirected`, `unreachable`, `answered`, `remembered` or `fallback`.
    var event: String
    /// Whether the route to the directory was already known.
    var isKnown: Bool?
    /// The directory to which the search continues.
    var to: String?
    var processCount: Int?
    var lifetimeMilliseconds: Int64?
    var error: String?

    init(_ step: FindStep) {
      self.directory = step.directory
      self.process = step.process
      switch step.event {
      case .asking(let isKnown):
        self.event = "asking"
        self.isKnown = isKnown
      case .redirected(let to, let processCount, let lifetime):
        self.event = "redirected"
        self.to = to
        self.processCount = processCount
        self.lifetimeMilliseconds = lifetime.milliseconds
      case .unreachable(let error):
        self.event = "unreachable"
        self.error = error
      case .answered: self.event = "answered"
      case .remembered(let lifetime):
        self.event = "remembered"
        self.lifetimeMilliseconds = lifetime.milliseconds
      case .fallback(let to):
        self.event = "fallback"
        self.to = to
      }
    }
  }

  var directory: String?
  var processes: [Process]
  var lifetimeMilliseconds: Int64
  var isStale: Bool?
  /// Only with `--explain`.
  var steps: [Step]?

  init(_ result: FindResult, explains: Bool) {
    self.directory = result.found.directory
    self.processes = result.found.processes.map(Process.init)
    self.lifetimeMilliseconds = result.found.lifetime.milliseconds
    self.isStale = result.found.isStale ? true : nil
    self.steps = explains ? result.steps.map(Step.init) : nil
  }

  /// The steps as text.
  static func lines(_ steps: [FindStep]) -> [String] {
    steps.map { step in
      let who = step.process ?? "the nodes of \(step.directory)"
      let text =
        switch step.event {
        case .asking(true): "asking the known nodes of \(step.directory)"
        case .asking(false): "asking the nodes of \(step.directory), as redirected"
        case .redirected(let to, let count, let lifetime):
          "\(who) redirects to \(to), with \(count) \(count == 1 ? "node" : "nodes"), for "
            + Format.duration(lifetime)
        case .unreachable(let error): "the nodes of \(step.directory) cannot be reached: \(error)"
        case .answered: "\(who) has answered"
        case .remembered(let lifetime):
          "no node is asked: the answer, about \(step.directory), is cached for \(Format.duration(lifetime))"
        case .fallback(let to):
          "no nodes further down are known; the nearest ones are in \(to), as an earlier answer said"
        }
      return Terminal.escaped(text)
    }
  }
}

/// `btrpc routes`: lists the routes that a process has cached.
struct RoutesCommand: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "routes",
    abstract: "Show a node's cache of which nodes serve which directory.",
    discussion: """
      EXAMPLES:
        btrpc routes
        btrpc --address 10.0.0.3:7777 --json routes | jq -r '.routes[].scope'

      See docs/delegation.md#discovery.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(help: "List at most this many, up to 1000.")
  var count = 1000

  func validate() throws {
    guard (1...1000).contains(self.count) else { throw ValidationError("The count must be 1 to 1000.") }
  }

  private struct Report: Encodable {
    struct Route: Encodable {
      var scope: String
      var service: String
      var processes: [FindReport.Process]
      var lifetimeMilliseconds: Int64
    }

    var total: UInt64
    var routes: [Route]
  }

  func run(_ client: Client) async throws {
    let (routes, total) = try await client.knownRoutes(self.count)
    if self.options.json {
      return try JSONOutput.print(
        Report(
          total: total,
          routes: routes.map {
            .init(
              scope: $0.scope, service: $0.service, processes: $0.processes.map(FindReport.Process.init),
              lifetimeMilliseconds: $0.lifetime.milliseconds)
          }))
    }
    let header = ["Scope", "Service", "For", "Nodes"]
    let rows = routes.map { route in
      [
        route.scope, route.service, Format.duration(route.lifetime),
        route.processes.isEmpty ? "none" : route.processes.map(\.path).joined(separator: ","),
      ].map(Terminal.escaped)
    }
    for line in Format.table([header] + rows, right: [2]) { try CommandOutput.printLine(line) }
    if total > UInt64(routes.count) { try CommandOutput.printLine("and \(total - UInt64(routes.count)) more") }
  }
}
