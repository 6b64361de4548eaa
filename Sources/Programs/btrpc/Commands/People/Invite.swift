// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// The options of an invitation.
struct InviteOptions: ParsableArguments {
  @OptionGroup var terms: CredentialTerms

  @Option(help: "How many minutes the code is valid, up to 1440.")
  var minutes = 15

  @Option(
    help: ArgumentHelp(
      "A node's address as the other machine sees it (default: the published one).",
      valueName: "host:port"), transform: Self.address)
  var via: NetworkAddress?

  func validate() throws {
    guard (1...1_440).contains(self.minutes) else {
      throw ValidationError(
        "A code can be valid for 1 to 1440 minutes.")
    }
  }

  private static func address(_ text: String) throws -> NetworkAddress {
    do { return try NetworkAddress(parsing: text) } catch { throw ValidationError(NetworkAddress.advice(on: text)) }
  }

  private struct PrintedInvitation: Encodable {
    var code: String
    var path: String
    var seconds: Int
  }

  private struct Joined: Encodable {
    var joined: String
    var kind: String
  }

  /// Prints a code, and waits until the invited person or process has joined.
  ///
  /// - Parameter command: the command to run on the other machine.
  func invite(
    _ kind: CredentialKind, at path: RemotePath, typedAt command: String, _ client: Client, json: Bool,
    device: DeviceClaim? = nil, makesFolder: Bool = false
  ) async throws -> JoinPackage {
    var terms = InvitationTerms(
      kind, at: path.text, lifetime: .seconds(self.minutes * 60), credentialLifetime: self.terms.lifetime,
      replaces: self.terms.replace)
    terms.device = device
    terms.choosesMeetingPoint = self.via == nil
    try self.terms.requireOwnKeyUnchanged(at: path, client)
    let (minutes, via) = (self.minutes, self.via)
    let package = try await self.terms.withIssueErrorContext(at: path, isPerson: kind == .user && device == nil) {
      try await client.invite(terms) { invitation in
        guard let address = via ?? invitation.meetingPointAddresses.first else {
          throw CommandFailure("\(invitation.meetingPoint) has not published an address; name one with --via")
        }
        let ticket = InvitationTicket(invitation.code, at: address)
        if json {
          let opened = PrintedInvitation(code: ticket.description, path: path.pathInDomain, seconds: minutes * 60)
          try CommandOutput.write(try JSONOutput.text(opened, pretty: false) + "\n")
        } else {
          CommandOutput.printError(
            "btrpc: run '\(command)' on the other machine within \(minutes == 1 ? "a minute" : "\(minutes) minutes"), and type this there:"
          )
          try CommandOutput.printLine(ticket.description)
        }
        // Flush, because the user needs the code now.
        try CommandOutput.flush()
      }
    }
    self.terms.warnOfReplacement(about: path)
    if makesFolder { await PrivateFolder(person: package.path).create(client) }
    if json {
      let name = if case .user = kind { "user" } else { "process" }
      try CommandOutput.write(try JSONOutput.text(Joined(joined: package.path, kind: name), pretty: false) + "\n")
    } else {
      try CommandOutput.printLine("\(package.path) has joined")
    }
    // In `btrpc node invite | btnode setup`, the reader may have exited by now. The invitation has still succeeded.
    CommandOutput.flushQuietly()
    return package
  }
}

/// `btrpc node invite`
struct ProcessInvite: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "invite",
    abstract: "Add a node on another machine, with a short invitation code.",
    discussion: """
      EXAMPLES:
        btrpc node invite /node2
        btrpc node invite /vault/disk1 --services sector

      The command prints a code, and waits until you enter it in 'btnode setup' on the new machine. \
      See docs/clusters.md#add-a-node.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp(
      "The services that the node hosts, separated by commas (default: those of the replaced node, or sector,filesystem).",
      valueName: "services"),
    completion: .list(["sector,filesystem", "sector", "filesystem"]))
  var services: String?

  @Flag(name: .customLong("any-service"), help: "Accept names of services that look misspelt.")
  var acceptsMisspeltNames = false

  @OptionGroup var invitation: InviteOptions

  @Argument(
    help: "The node's path. It serves the directory that contains it.",
    completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  func validate() throws {
    guard let services else { return }
    do { _ = try ServiceNames.parseCheckingSpelling(services, takesAny: self.acceptsMisspeltNames) } catch {
      throw ValidationError(error.message)
    }
  }

  /// A replacement keeps the services, so that a storage-only node does not get the keys.
  private func chosenServices(_ client: Client) async throws -> [String] {
    if let services { return try ServiceNames.parseCheckingSpelling(services, takesAny: self.acceptsMisspeltNames) }
    if self.invitation.terms.replace, let file = try await self.presentCredential(client),
      file.credential.kind == .process
    {
      return file.claims.services.map(\.name)
    }
    return ["sector", "filesystem"]
  }

  /// Nil if the path has none. Does not ask the node's own site, which may be lost.
  private func presentCredential(_ client: Client) async throws -> VerifiedCredentialFile? {
    guard self.path.parent?.parent == nil else { return try await client.credentialFromAbove(at: self.path.text) }
    do {
      let info: FileInfo = try await client.stat(self.path.text, followsLink: false)
      return info.type == .credential ? try await client.storedCredential(info.id, at: self.path.text) : nil
    } catch let error as BlocktreeError where error.reason == .notFound {
      return nil
    }
  }

  func run(_ client: Client) async throws {
    let services: [String] = try await withErrorPath(self.path.text) { try await self.chosenServices(client) }
    let notes = await DelegationNotes(adding: self.path, hosting: services, client)
    let package = try await self.invitation.invite(
      .process(services: services), at: self.path, typedAt: "btnode setup", client, json: self.options.json)
    notes.print()
    await self.options.addProcessToProfile(package, hosting: services)
  }
}

/// `btrpc user invite`
struct UserInvite: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "invite",
    abstract: "Add a user on another machine, with a short invitation code.",
    discussion: """
      EXAMPLES:
        btrpc user invite /ann
        btrpc user invite /ann --device laptop

      The command prints a code, and waits until the user enters it in 'btrpc setup'. With --json, the code and the \
      result are one line each.

      See docs/users.md#invite-a-user.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var invitation: InviteOptions

  @OptionGroup var device: DeviceOption

  @Flag(help: "Do not create a private folder for the user.")
  var noFolder: Bool = false

  @Argument(help: "The path of the new credential.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  func run(_ client: Client) async throws {
    let target: DeviceOption.Target = try await self.device.target(for: self.path, self.invitation.terms, client)
    let package = try await self.invitation.invite(
      .user, at: target.path, typedAt: "btrpc setup", client, json: self.options.json, device: target.claim,
      makesFolder: target.claim == nil && !self.noFolder)
    target.warnOfRemovedDevices(after: package)
  }
}

extension GlobalOptions {
  /// Adds a new process to the profile, as a further process to connect to.
  func addProcessToProfile(_ package: JoinPackage, hosting services: [String]) async {
    // Processes without a filesystem service cannot answer a client's first requests.
    guard let process = package.newProcess, services.contains("filesystem") else { return }
    await self.updateProfile { try Profile.add(process, in: $0) }
  }
}
