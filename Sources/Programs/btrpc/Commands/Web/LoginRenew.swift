// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees
internal import Trust
internal import Web

/// `btrpc login renew`
struct LoginRenew: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "renew",
    abstract: "Renew the certificates of users and their logins, even if they have expired.",
    discussion: """
      EXAMPLES:
        btrpc login renew /ann /bob
        sudo btrpc login renew /carol

      Passwords, sessions and links stay. The exit status is 1 if a user also has a login on another server; repeat \
      the command there.

      See docs/access-reference.md#devices-and-logins.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var storeOptions: LoginStoreOptions

  @Argument(
    help: ArgumentHelp("The users.", valueName: "users"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var people: [RemotePath]

  private struct Row: Encodable {
    var path: String
    var expires: String
    var hasNewDate: Bool
  }

  func run() async throws {
    var rows: [Row] = []
    var hasFailed: Bool = false
    try await self.storeOptions.withClientAndStore(self.options) { client, store in
      try store.requireDomain(client.domain)
      for person in self.people {
        do {
          try await withErrorPath(person.text) {
            try await self.renew(person, Devices(client), store) { renewal in
              rows.append(
                Row(path: "\(renewal.credential.path)", expires: "\(renewal.end)", hasNewDate: renewal.hasNewDate))
              if !self.options.json { try CommandOutput.printLine(Terminal.escaped(renewal.summary)) }
            }
          }
        } catch  where !(error is CancellationError || error is PipeClosed) {
          FailureOutput.print(error)
          hasFailed = true
        }
      }
    }
    if self.options.json { try JSONOutput.print(rows) }
    if hasFailed { throw ExitCode.failure }
  }

  private func renew(
    _ person: RemotePath, _ devices: Devices, _ store: LoginStore, report: (CredentialRenewal) throws -> Void
  ) async throws {
    var remaining: Set<String>
    do {
      try report(try await devices.renewPerson(person.text))
      remaining = Set(try await devices.list(of: person.text).filter(\.isLogin).map(\.name))
      for id in try store.ids() {
        guard let login = try? store.login(id), login.person.utf8.elementsEqual(person.pathInDomain.utf8),
          let renewal = try await devices.renewLogin(
            named: login.device, of: person.text, profileAt: store.profileDirectory(id))
        else { continue }
        remaining.remove(login.device)
        try report(renewal)
      }
    } catch let error as BlocktreeError where error.reason == .formerPrincipal {
      throw CommandFailure(about: person, "the user or a login was removed, and a restore has left its file behind")
    }
    guard remaining.isEmpty else {
      throw CommandFailure(
        about: person,
        "\(store.directory) lacks these logins: \(remaining.sorted().joined(separator: ", ")); run this command on "
          + "their server, with sudo for the service btrpc-web")
    }
  }
}
