// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import ArgumentParser
internal import BlocktreeClient
internal import Trees
internal import Trust

/// `btrpc profile recover`
struct ProfileRecover: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "recover",
    abstract: "Replace the owner's lost profile, with the recovery code or the root key.",
    discussion: """
      EXAMPLES:
        btrpc profile recover --root-key - --address nas:7777 new-profile

      The owner's previous profile, devices and logins are locked out. \
      See docs/recovery.md#the-owners-profile-is-lost.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("A file with the root key or recovery code; - asks.", valueName: "file"),
    completion: .file())
  var rootKey: String?

  @Option(
    help: ArgumentHelp(
      "The path of the new owner (default: the current owner of /).", valueName: "path"),
    transform: RemotePath.parse)
  var owner: RemotePath?

  @Flag(help: "Replace the user at the path of --owner, and lock that user's profile and devices out.")
  var replace: Bool = false

  @Argument(help: "A new directory for the profile.", completion: .directory)
  var directory: String

  func validate() throws {
    guard self.rootKey != nil || RecoveryCodePrompt.standard != nil else {
      throw ValidationError("Give --root-key, as there is no terminal to ask for the recovery code.")
    }
  }

  func run() async throws {
    let (key, present): (String, String) = (self.rootKey ?? RootKeyFile.standardInput, self.options.profileDirectory)
    let recovery = try await LocalFile.onThread { try OwnerProfileRecovery(rootKey: key, addressesFrom: present) }
    var profile: Profile = recovery.profile
    if !self.options.address.isEmpty { profile = try profile.starting(from: self.options.address) }
    if let dns = self.options.dns { profile = try profile.finding(by: dns) }
    guard !profile.startingPoints.isEmpty || profile.dns != nil else {
      throw CommandFailure("\(present) is not a profile of this key's domain; check the key, or give --address")
    }
    let result: OwnerProfileRecovery.Outcome
    do {
      result = try await withClient(profile, configuration: self.options.clientConfiguration) {
        try await recovery.run(as: self.owner?.text, replaces: self.replace, into: self.directory, $0)
      }
    } catch let error as BlocktreeError {
      if error.reason == .crossGeneration {
        throw CommandFailure("a site stores the owner's credential; name a path directly in / with --owner")
      }
      CommandOutput.printNote(Self.advice(after: error))
      throw error
    }
    try IssueOptions.report(result.owner, profile: self.directory, json: self.options.json)
    if result.owner == result.formerOwner || self.replace {
      CommandOutput.printNote("the former profile, devices and logins of \(result.owner) are locked out")
    }
    if result.owner != result.formerOwner {
      CommandOutput.printNote(
        "\(result.formerOwner) no longer owns /, but is not locked out; for that, use 'btrpc user remove', after "
          + "'btrpc chown' of its directory if you may not write there")
    }
    CommandOutput.printNote("after a theft, check 'btrpc user list', 'btrpc node list' and 'btrpc access /'")
    try Self.report(result.reset)
  }

  private static func report(_ result: Result<AuthorityReset, any Error>) throws {
    switch result {
    case .success(let reset):
      CommandOutput.printNote("these nodes stay valid: " + reset.nodes.map(\.path.description).joined(separator: ", "))
      for site in reset.unlistedSites {
        CommandOutput.printNote(
          "the site did not list its nodes, so clients still trust previous CAs in its subdirectories; run the "
            + "command again when the site is reachable", about: site.description)
      }
    case .failure(let error):
      throw CommandFailure(
        "the new profile works, but clients still trust previous CAs: \(ErrorText.sentence(for: error)); run the "
          + "command again with a new directory")
    }
  }

  private static func advice(after error: BlocktreeError) -> String {
    if error.code == .alreadyExists { return "name a free path with --owner, or replace a user there with --replace" }
    if error.code == .permissionDenied { return "this needs the address of a member of /" }
    return OwnerProfileRecovery.isRefusal(error)
      ? "if the owner's path cannot be used, name a new one directly in / with --owner"
      : "check the key and the address, and run the command again with a new directory"
  }
}
