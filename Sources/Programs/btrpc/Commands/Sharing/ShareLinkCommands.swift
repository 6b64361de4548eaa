// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Support
internal import Trees
internal import Trust
internal import Web

/// `btrpc share link`
struct ShareLinkCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "link",
    abstract: "Create a link that lets anyone read a file or folder.",
    discussion: """
      EXAMPLES:
        btrpc share link /team/photo.jpg
        btrpc share link /team/holiday --expires 30d --password

      The address is printed only once. You need a login on the web server.

      See docs/sharing.md#create-public-links.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var logins: LoginStoreOptions

  @Option(
    help: ArgumentHelp("How long the link works: a number with s, m, h or d (default: 7d).", valueName: "time"),
    transform: Self.parseLifetime)
  var expires: UInt32?

  @Flag(help: "Protect the link with a generated password.")
  var password: Bool = false

  @Flag(help: "Protect the link with the password in the first line of the standard input.")
  var passwordStdin: Bool = false

  @Option(help: "The address of the web server (default: that of the server on this machine).")
  var url: String?

  @Argument(help: "A file or folder.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  private static func parseLifetime(_ text: String) throws -> UInt32 {
    guard case .kept(let seconds)? = try? TrashRetention.parse(text).rule, seconds > 0 else {
      throw ValidationError("A time is a number with s, m, h or d, such as 30d, at most 3650d.")
    }
    return seconds
  }

  func validate() throws {
    if self.password, self.passwordStdin { throw ValidationError("Use either --password or --password-stdin.") }
    if let url, HostAndPort(httpsURL: url) == nil {
      throw ValidationError("--url takes https://HOST or https://HOST:PORT, without a path.")
    }
  }

  func run(_ client: Client) async throws {
    let generated: String? = self.password ? Secret.password(String(Secret.make().prefix(16))) : nil
    let password: String? = self.passwordStdin ? try await Self.readPassword() : generated
    let (link, token) = try await withErrorPath(self.path.text) {
      try await client.makeWebLink(to: self.path.text, lifetime: self.expires ?? 7 * 86_400, password: password)
    }
    let server: String = self.url ?? self.logins.store.serverURL ?? ""
    let address: String = (server.hasSuffix("/") ? String(server.dropLast()) : server) + token.urlPath
    if self.options.json {
      try JSONOutput.print(WebLinkJSON(link, url: address, password: generated))
    } else {
      try CommandOutput.printLine(Terminal.escaped(address))
      if let generated { try CommandOutput.printLine("password: \(generated)") }
      CommandOutput.printNote(
        "the link works until \(Format.time(link.expires)); to withdraw it, run 'btrpc share unlink \(link.id)'")
    }
    if server.isEmpty { CommandOutput.printNote("put the web server's address before the link, or use --url") }
    if let host: HostAndPort = HostAndPort(httpsURL: server), AccessGuard.isThisMachine(host.description) {
      CommandOutput.printNote(
        "this address works only on this machine; for outsiders, run 'btrpc web --listen :PORT --url https://HOST:PORT'"
      )
    }
    if let devices = try? await Devices(client).list(of: link.maker), !devices.contains(where: \.isLogin) {
      CommandOutput.printNote(
        "the link works only after you have a login; run 'btrpc login add \(link.maker)' on the web server")
    }
  }

  private static func readPassword() async throws -> String {
    try await WorkerThread.run { Result<String?, any Error> { try BoundedInput.readLine(0) } }.get() ?? ""
  }
}

/// `btrpc share links`
struct ShareLinksCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "links",
    abstract: "List the links that 'btrpc share link' has created.",
    discussion: """
      EXAMPLES:
        btrpc share links
        btrpc share links /team

      The addresses are not stored, so the list shows only ids.

      See docs/access-reference.md#public-links.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(
    help: "List only the links at, above and below this path.", completion: RemotePath.completion,
    transform: RemotePath.parse)
  var path: RemotePath?

  func run(_ client: Client) async throws {
    let links: [WebLink] = try await client.webLinks(around: self.path?.text ?? "/")
    if self.options.json { return try JSONOutput.print(links.map { WebLinkJSON($0) }) }
    if links.isEmpty { return CommandOutput.printNote("there are no links") }
    let rows: [[String]] = links.map { link in
      [
        link.id, Terminal.escaped(link.maker), Format.time(link.expires), link.hasPassword ? "yes" : "no",
        Terminal.escaped(link.path) + (link.isUsable ? "" : " (gives no access now)"),
      ]
    }
    for line in Format.table([["ID", "MAKER", "EXPIRES", "PASSWORD", "PATH"]] + rows) {
      try CommandOutput.printLine(line)
    }
  }
}

/// `btrpc share unlink`
struct ShareUnlinkCommand: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "unlink",
    abstract: "Revoke a link.",
    discussion: """
      EXAMPLES:
        btrpc share unlink 5f1c0e9b22d1

      See docs/access-reference.md#public-links.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "The link's id, from 'btrpc share links', or its address.")
  var link: String

  func run(_ client: Client) async throws {
    let tokens: [WebLinkToken] = self.link.split { "/?#".contains($0) }.compactMap { WebLinkToken(text: String($0)) }
    let id: String = tokens.first?.linkID ?? self.link
    let link: WebLink = try await withErrorPath(nil, label: id) { try await client.withdrawWebLink(id) }
    if self.options.json { try JSONOutput.print(["id": link.id, "path": link.path]) }
    for other in (try? await client.webLinks(around: link.path)) ?? [] where other.isUsable && other.covers(link.path) {
      CommandOutput.printNote("the link \(other.id) of \(other.maker) still opens it", about: link.path)
    }
  }
}

private struct WebLinkJSON: Encodable {
  let id: String
  let path: String
  let maker: String
  let created: String
  let expires: String
  let hasPassword: Bool
  let isUsable: Bool
  let mayWithdraw: Bool
  let url: String?
  let password: String?

  init(_ link: WebLink, url: String? = nil, password: String? = nil) {
    (self.id, self.path, self.maker) = (link.id, link.path, link.maker)
    (self.created, self.expires) = (link.created.description, link.expires.description)
    (self.hasPassword, self.isUsable, self.mayWithdraw) = (link.hasPassword, link.isUsable, link.mayWithdraw)
    (self.url, self.password) = (url, password)
  }
}
