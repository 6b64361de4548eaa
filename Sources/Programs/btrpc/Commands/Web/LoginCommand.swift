// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees
internal import Trust
internal import Web

/// `btrpc login`
struct LoginCommand: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "login",
    abstract: "Manage the passwords for 'btrpc web --listen'.",
    discussion: """
      EXAMPLES:
        btrpc login add /ann
        btrpc login list
        btrpc login remove /ann

      Run these commands on the web server's machine, with sudo if it runs as the service btrpc-web.

      See docs/web.md#logins.
      """,
    subcommands: [LoginAdd.self, LoginList.self, LoginRenew.self, LoginRemove.self])
}

/// The JSON output of the commands that add, list and remove logins.
struct LoginReport: Encodable {
  struct Row: Encodable {
    var person: String
    var device: String
    var user: String?
    var password: String?
    var state: String?
  }

  var logins: [Row] = []
}

/// `btrpc login list`
struct LoginList: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "list",
    abstract: "List the logins of the server on this machine.",
    discussion: """
      EXAMPLES:
        btrpc login list

      A login is 'active', 'removed' if the domain refuses it, or 'unknown'. 'btrpc user list' shows the logins of all \
      servers.
      """,
    aliases: ["ls"])

  @OptionGroup var options: GlobalOptions
  @OptionGroup var storeOptions: LoginStoreOptions

  func run() async throws {
    let store = try self.storeOptions.enterStore()
    var report = LoginReport()
    for id in try store.ids() {
      let (login, state) = (try store.login(id), await self.state(ofProfile: store.profileDirectory(id)))
      report.logins.append(.init(person: login.person, device: login.device, user: login.user, state: state))
    }
    report.logins.sort { ($0.person, $0.device) < ($1.person, $1.device) }
    if self.options.json { return try JSONOutput.print(report) }
    if report.logins.isEmpty { return CommandOutput.printNote("\(store.directory) has no logins") }
    let rows = report.logins.map { [$0.person, $0.device, $0.user ?? "", $0.state ?? ""].map { Terminal.escaped($0) } }
    for line in Format.table([["USER", "DEVICE", "NAME", "STATE"]] + rows) { try CommandOutput.printLine(line) }
  }

  private func state(ofProfile directory: String) async -> String {
    var options = self.options
    (options.profile, options.anonymous) = (directory, false)
    do {
      _ = try await withClient(try options.loadProfile(), configuration: options.clientConfiguration) {
        try await $0.stat("/")
      }
      return "active"
    } catch let error as BlocktreeError where error.reason == .credentialRefused {
      return "removed"
    } catch {
      return (error as? BlocktreeError)?.code == .permissionDenied ? "active" : "unknown"
    }
  }
}

/// `btrpc login remove`
struct LoginRemove: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "remove",
    abstract: "Remove logins.",
    discussion: """
      EXAMPLES:
        btrpc login remove /ann --device phone
        btrpc login remove /ann /bob

      Their sessions and public links end too.
      """,
    aliases: ["rm"])

  @OptionGroup var options: GlobalOptions
  @OptionGroup var storeOptions: LoginStoreOptions

  @Option(help: ArgumentHelp("Remove only this login (default: all of the user, on all servers).", valueName: "name"))
  var device: String?

  @Argument(
    help: ArgumentHelp("The users.", valueName: "users"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var people: [RemotePath]

  func run() async throws {
    var report = LoginReport()
    var hasFailed = false
    try await self.storeOptions.withClientAndStore(self.options) { client, store in
      try store.requireDomain(client.domain)
      for person in self.people {
        do {
          let names = try await withErrorPath(person.text) { try await self.remove(person, Devices(client), store) }
          report.logins += names.map { .init(person: person.pathInDomain, device: $0) }
        } catch {
          FailureOutput.print(error)
          hasFailed = true
        }
      }
    }
    if self.options.json { try JSONOutput.print(report) }
    if hasFailed { throw ExitCode.failure }
  }

  /// Returns the names of the removed logins.
  private func remove(_ person: RemotePath, _ devices: Devices, _ store: LoginStore) async throws -> [String] {
    // End the passwords first, in case the domain does not answer.
    var names = Set(try store.removeLogins(of: person.pathInDomain, device: self.device))
    for claim in try await devices.list(of: person.text) where claim.isLogin && claim.name == self.device ?? claim.name
    {
      try await devices.remove(named: claim.name, of: person.text)
      names.insert(claim.name)
    }
    if names.isEmpty { throw CommandFailure("\(person): the login does not exist; see 'btrpc login list'") }
    return names.sorted()
  }
}
