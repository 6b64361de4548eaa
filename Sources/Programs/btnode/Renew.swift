// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import FoundationEssentials
internal import Node
internal import Trust

struct Renew: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "renew",
    abstract: "Renews this process's certificates, even if they have expired.",
    discussion: """
      This needs the profile of the domain's owner, or another one with an authority for the process, or the root \
      principal's key. No process needs to run. If the process of DIR is running, it uses the new certificates within \
      a minute.

      If this machine has neither: run 'btnode request' here, 'btrpc process add --replace' where the authority is, \
      and 'btnode join' here.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    name: .customLong("profile"), help: ArgumentHelp("A profile that holds an authority.", valueName: "dir"),
    completion: .directory)
  var authorityProfile: String?

  @Option(help: ArgumentHelp("The root principal's key.", valueName: "file"), completion: .file())
  var rootKey: String?

  @Option(help: "How many days the certificates are valid (default: as long as the authority).")
  var days: Int?

  func validate() throws {
    guard (self.authorityProfile == nil) != (self.rootKey == nil) else {
      throw ValidationError("Give either --profile or --root-key.")
    }
    guard self.days.map((1...36_500).contains) ?? true else {
      throw ValidationError("Certificates can be valid for 1 to 36500 days.")
    }
  }

  func run() async throws {
    let source: AuthoritySource =
      self.rootKey.map { AuthoritySource.rootKey($0) } ?? .profile(self.authorityProfile ?? "")
    let credential = try Enrollment(NodeDirectory(self.directoryOption.directory)).issueRenewedCredential(
      with: source, lifetime: self.days.map { .seconds($0 * 86_400) })
    let end = Timestamp(clampingSeconds: credential.notAfter.timeIntervalSince1970)
    Output.line("renewed \(credential.path) until \("\(end)".prefix(10))")
  }
}
