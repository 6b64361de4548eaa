// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// `btrpc node`
struct ProcessCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "node",
    abstract: "Add, list and remove the nodes of the domain.",
    discussion: """
      EXAMPLES:
        btrpc node invite /node2
        btrpc node list

      'add', 'list' and 'remove' also manage other programs that have a credential. See docs/clusters.md.
      """,
    subcommands: [
      ProcessInvite.self, ProcessAdd.self, ProcessList.self, ProcessRemove.self, ProcessRevoke.self, ClusterDrain.self,
    ])
}

/// `btrpc user`
struct UserCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "user",
    abstract: "Add, list and remove the users of the domain.",
    discussion: """
      EXAMPLES:
        btrpc user invite /ann
        btrpc user list
        btrpc user remove /ann

      For users who need only a browser or WebDAV, use 'btrpc login'.

      See docs/users.md.
      """,
    subcommands: [UserInvite.self, UserAdd.self, UserList.self, UserRemove.self])
}

/// The lifetime of a new credential, and whether it may replace another one.
struct CredentialTerms: ParsableArguments {
  @Option(help: "Days of validity (default: as long as the intermediate CA).")
  var days: Int?

  @Flag(
    help: """
      Replace an existing credential, which locks out the holder of its keys. Also allow the path of a removed user, \
      whose files and permissions the new one inherits.
      """)
  var replace = false

  func validate() throws {
    guard self.days.map((1...36_500).contains) ?? true else {
      throw ValidationError("A credential can be valid for 1 to 36500 days.")
    }
  }

  var lifetime: Duration? { self.days.map { .seconds($0 * 86_400) } }

  /// Runs `body`, which issues a credential. Its errors are reported for this path.
  func withIssueErrorContext<Result>(
    at path: RemotePath, isPerson: Bool, _ body: () async throws -> Result
  ) async throws -> Result {
    do {
      return try await body()
    } catch let error as BlocktreeError where error.reason == .alreadyExists && !self.replace {
      throw CommandFailure(
        "\(path): the name is taken; if \(path) is set up already, nothing more is needed; to give the credential new "
          + "keys and lock out the old ones, use --replace"
          + (isPerson ? "; to add a further device of this user, use --device NAME" : ""))
    } catch let error as BlocktreeError {
      throw PathFailure(path: path.text, error: error, concernsNewPath: true)
    }
  }

  /// Warns what a new credential gets from its predecessor at the same path, and what it does not.
  func warnOfReplacement(about path: RemotePath) {
    guard self.replace else { return }
    CommandOutput.printError(
      Terminal.escaped(
        "btrpc: \(path): the new credential has the files and permissions of the old one; if its keys are new, grant "
          + "it the keys of directories again with 'btrpc grant --key'"))
  }

  /// Whether this replaces the credential of the current profile, with the authority in that profile.
  func replacesOwnCredential(_ path: RemotePath, _ client: Client) -> Bool {
    guard self.replace, client.profile.authority != nil, let own = client.profile.path else { return false }
    return own.utf8.elementsEqual(path.pathInDomain.utf8)
  }

  /// Refuses to issue the current profile's credential again for other keys. That would lock out the profile and its
  /// authority.
  ///
  /// - Parameter request: the request with the new keys; nil if the keys do not exist yet.
  func requireOwnKeyUnchanged(at path: RemotePath, for request: String? = nil, _ client: Client) throws {
    guard self.replacesOwnCredential(path, client), let own = client.profile.caller?.keys.signing.verifyingKey else {
      return
    }
    if let request, let new = try? CredentialRequest(pemRepresentation: request), new.verifyingKey == own { return }
    throw CommandFailure(
      "\(path): this is your own credential, and replacing it like this would also lock out your authority to add "
        + "users and machines; make a new profile with both, with 'btrpc user add \(path) --replace --create-profile "
        + "DIR', and move it to the other machine")
  }
}

/// The terms of a new credential, and the destination of its join package.
struct IssueOptions: ParsableArguments {
  @OptionGroup var terms: CredentialTerms

  @Option(
    name: .shortAndLong,
    help: ArgumentHelp("Write the join package to this file instead of printing it.", valueName: "file"),
    completion: .file())
  var output: String?

  func issue(
    _ kind: CredentialKind, at path: RemotePath, request: String, _ client: Client, device: DeviceClaim? = nil
  ) async throws -> JoinPackage {
    try await self.terms.withIssueErrorContext(at: path, isPerson: kind == .user && device == nil) {
      try await client.issueCredential(
        kind, at: path.text, request: request, lifetime: self.terms.lifetime, replaces: self.terms.replace,
        refusesFormerPath: !self.terms.replace, device: device)
    }
  }

  private struct Issued: Encodable {
    var path: String
    var kind: String
    var output: String?
    var profile: String?
    var joinPackage: String?
  }

  /// Writes or prints the join package.
  func writeOrPrint(_ package: JoinPackage, kind: String, json: Bool) async throws {
    let text = package.pemRepresentation
    if let output, output != "-" {
      try await LocalFile.onThread {
        try LocalFile.writeWhole(Array(text.utf8), to: output, mode: 0o644, modified: nil)
      }
      if json { try JSONOutput.print(Issued(path: package.path, kind: kind, output: output)) }
    } else if json {
      try JSONOutput.print(Issued(path: package.path, kind: kind, joinPackage: text))
    } else {
      try CommandOutput.write(text)
    }
  }

  static func report(_ path: String, profile: String, json: Bool) throws {
    if json { return try JSONOutput.print(Issued(path: path, kind: "user", profile: profile)) }
    try CommandOutput.printLine("made \(path), with its profile in \(profile)")
  }

  /// Reads a text file or standard input.
  static func read(_ path: String) async throws -> String {
    let bytes = try await LocalFile.onThread {
      try BoundedInput.readAll(path == "-" ? 0 : LocalFile.open(path, 0), limit: 4 << 20)
    }
    guard let bytes else { throw CommandFailure("\(path): this is too large; the limit is 4 MiB") }
    // Only the PEM blocks matter, so a mail around them may have any encoding.
    return String(decoding: SavedText.normalized(bytes), as: UTF8.self)
  }
}

/// `btrpc node add`
struct ProcessAdd: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "add",
    abstract: "Issue a credential for a new node, from its request.",
    discussion: """
      EXAMPLES:
        btrpc node add /node2 --services sector,filesystem --request node2.request
        btrpc node add /vault/disk1 --services sector --request - -o disk1.join

      See docs/clusters.md#add-a-node-without-a-connection.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("The services that the node hosts, separated by commas.", valueName: "services"),
    completion: .list(["sector,filesystem", "sector", "filesystem"]))
  var services: String

  @Flag(name: .customLong("any-service"), help: "Accept names of services that look misspelt.")
  var acceptsMisspeltNames = false

  @Option(
    name: .customLong("request"), help: ArgumentHelp("The new node's request, or -.", valueName: "file"),
    completion: .file())
  var requestFile: String

  @OptionGroup var issue: IssueOptions

  @Argument(
    help: "The node's path. It serves the directory that contains it.", completion: .file(),
    transform: RemotePath.parse)
  var path: RemotePath

  func validate() throws {
    do { _ = try ServiceNames.parseCheckingSpelling(self.services, takesAny: self.acceptsMisspeltNames) } catch {
      throw ValidationError(error.message)
    }
  }

  func run(_ client: Client) async throws {
    let services = try ServiceNames.parseCheckingSpelling(self.services, takesAny: self.acceptsMisspeltNames)
    let request = try await IssueOptions.read(self.requestFile)
    try self.issue.terms.requireOwnKeyUnchanged(at: self.path, client)
    let notes = await DelegationNotes(adding: self.path, hosting: services, client)
    let package = try await self.issue.issue(
      .process(services: services), at: self.path, request: request, client)
    try await self.issue.writeOrPrint(package, kind: "process", json: self.options.json)
    notes.print()
    await self.options.addProcessToProfile(package, hosting: services)
  }
}

/// `btrpc user add`
struct UserAdd: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "add",
    abstract: "Issue a credential for a user or program, without an invitation code.",
    discussion: """
      EXAMPLES:
        btrpc user add /bob --create-profile bob-profile
        btrpc user add /eve --request eve.request > eve.join
        btrpc user add /bob --device laptop --create-profile laptop-profile

      --request takes the output of 'btrpc profile request', and prints the input for 'btrpc profile join'.

      See docs/users.md.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    name: .customLong("request"), help: ArgumentHelp("The user's request, or -.", valueName: "file"),
    completion: .file())
  var requestFile: String?

  @Option(
    help: ArgumentHelp("Create keys and a profile in this new directory.", valueName: "dir"), completion: .directory)
  var createProfile: String?

  @OptionGroup var issue: IssueOptions

  @OptionGroup var device: DeviceOption

  @Argument(help: "The path of the new credential.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  func validate() throws {
    guard (self.requestFile == nil) != (self.createProfile == nil) else {
      throw ValidationError("Give either --request or --create-profile.")
    }
  }

  func run(_ client: Client) async throws {
    let target: DeviceOption.Target = try await self.device.target(for: self.path, self.issue.terms, client)
    let request: String
    let former = self.issue.terms.replacesOwnCredential(target.path, client) ? client.profile.directory : nil
    if let createProfile {
      request = try await LocalFile.onThread { try Profile.makeKeysAndRequest(at: createProfile, succeeding: former) }
    } else {
      request = try await IssueOptions.read(self.requestFile ?? "-")
      try self.issue.terms.requireOwnKeyUnchanged(at: target.path, for: request, client)
    }
    let package: JoinPackage
    do {
      package = try await self.issue.issue(.user, at: target.path, request: request, client, device: target.claim)
    } catch {
      // If only the answer was lost, the new profile is complete without it.
      if let createProfile, let former, !Self.provesNothingWasIssued(error), await self.isAccepted(createProfile) {
        try IssueOptions.report(target.path.pathInDomain, profile: createProfile, json: self.options.json)
        return try Self.reportLockedOut(former, replacedBy: createProfile)
      }
      // Keep the new keys if the credential may exist.
      if let createProfile, Self.provesNothingWasIssued(error) {
        try? await LocalFile.onThread { try Profile.discardRefusedKeys(at: createProfile, succeeding: former) }
      } else if let createProfile, let former {
        CommandOutput.printError(
          Terminal.escaped(
            "btrpc: it is unknown whether \(target.path) has the new keys; if 'btrpc --profile \(createProfile) ls /' "
              + "works, use \(createProfile) instead of \(former); otherwise remove \(createProfile), and run this "
              + "command again")
        )
      }
      throw error
    }
    target.warnOfRemovedDevices(after: package)
    if former == nil { self.issue.terms.warnOfReplacement(about: target.path) }
    if let createProfile {
      try await LocalFile.onThread { try Profile.join(package, in: createProfile) }
      try IssueOptions.report(package.path, profile: createProfile, json: self.options.json)
      if let former { try Self.reportLockedOut(former, replacedBy: createProfile) }
    } else {
      try await self.issue.writeOrPrint(package, kind: "user", json: self.options.json)
    }
  }

  private static func reportLockedOut(_ former: String, replacedBy new: String) throws {
    try CommandOutput.flush()
    CommandOutput.printError(
      Terminal.escaped("btrpc: \(former) is locked out from now on; use \(new) instead, which has the same authority"))
  }

  private static func provesNothingWasIssued(_ error: any Error) -> Bool {
    guard let error = (error as? PathFailure)?.error as? BlocktreeError else { return true }
    if error.reason == .peerUnreachable || error.reason == .peerNotTrusted { return true }
    if error.reason == .nodeRefused, error.hadNoEffect { return true }
    // A process closes the connection when the caller's own credential has been replaced. If that comes before the
    // answer, the next attempt is refused.
    if error.reason == .credentialRefused { return false }
    return ![.deadlineExceeded, .unavailable, .unknown, .internalError].contains(error.code)
  }

  /// Whether the domain accepts the credential of this profile.
  private func isAccepted(_ profile: String) async -> Bool {
    guard let profile = try? await LocalFile.onThread({ try Profile(contentsOf: profile) }) else { return false }
    do {
      return try await withClient(profile, configuration: self.options.clientConfiguration) { client in
        _ = try await client.stat("/")
        return true
      }
    } catch let error as BlocktreeError {
      // Any other refusal means that the process knows the caller.
      return error.code == .permissionDenied
    } catch {
      return false
    }
  }
}
