// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// `btrpc node list`
struct ProcessList: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the nodes and programs below a directory.",
    discussion: """
      EXAMPLES:
        btrpc node list
        btrpc --json node list /site-b | jq -r '.[].addresses[]'

      The list includes stopped nodes. The exit status is 1 if a site does not answer.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "Where to look (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  func run(_ client: Client) async throws {
    try await CredentialListing(client, .process).print(below: self.path, json: self.options.json)
  }
}

/// `btrpc user list`
struct UserList: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the users below a directory, with their devices and logins.",
    discussion: """
      EXAMPLES:
        btrpc user list
        btrpc user list /people

      Directories that you may not list are left out. The exit status is 1 if a site does not answer.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "Where to look (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  func run(_ client: Client) async throws {
    try await CredentialListing(client, .user).print(below: self.path, json: self.options.json)
  }
}

extension CredentialListing {
  func print(below directory: RemotePath?, json: Bool) async throws {
    let list: Result = try await self.list(below: directory ?? RemotePath(.root))
    try self.print(list.rows, json: json)
    for (path, error) in list.gaps {
      if json {
        FailureOutput.print(PathFailure(path: path.text, error: error))
      } else {
        CommandOutput.printNote("the list lacks this part: \(ErrorText.text(for: error))", about: path.text)
      }
    }
    if !list.gaps.isEmpty { throw ExitCode.failure }
  }

  private func print(_ rows: [Row], json: Bool) throws {
    if json { return try JSONOutput.print(rows) }
    let header = self.kind == .process ? ["Path", "Services", "Addresses", "Expires"] : ["Path", "Expires"]
    let cells = rows.map { row -> [String] in
      let path = Terminal.escaped(row.path)
      let expiry = row.problem.map { "! \($0)" } ?? row.expires.map { String($0.prefix(10)) } ?? ""
      if let person = row.person {
        return [path, expiry, "\(row.isLogin == true ? "login" : "device") of \(Terminal.escaped(person))"]
      }
      if self.kind == .user { return [path, expiry] }
      return [path, row.services?.joined(separator: ",") ?? "", row.addresses?.joined(separator: ",") ?? "", expiry]
    }
    for line in Format.table([header] + cells) { try CommandOutput.printLine(line) }
  }
}
