// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Node

struct Renew: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "renew",
    abstract: "Renew this node's certificates, even if they have expired.",
    discussion: """
      EXAMPLES:
        btnode renew --dir home --profile home/profile
        btnode renew --dir node2 --root-key /media/safe/root-key.pem

      The new certificates must be signed, so you need the owner's profile, another profile with an intermediate CA \
      for this node, or the domain's root key or recovery code. No node needs to run. If this node is running, it \
      uses the new certificates within a minute.

      DETAILS:
      No certificate outlasts its intermediate CA. If that ends soon, renew it first: 'btrpc profile renew --root-key'.

      If this machine has neither such a profile nor the root key, run 'btnode request' here. Then run 'btrpc node \
      add' with --replace on a machine that has the intermediate CA, and 'btnode join' here.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    name: .customLong("profile"), help: ArgumentHelp("A profile that holds an intermediate CA.", valueName: "dir"),
    completion: .directory)
  var authorityProfile: String?

  @Option(
    help: ArgumentHelp("A file with the root key or the recovery code; - asks for the code.", valueName: "file"),
    completion: .file())
  var rootKey: String?

  @Option(help: "How many days the certificates are valid (default: as long as the intermediate CA).")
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
    let renewal: CredentialRenewal = try Enrollment(NodeDirectory(self.directoryOption.directory))
      .issueRenewedCredential(with: source, lifetime: self.days.map { .seconds($0 * 86_400) })
    Output.line(renewal.summary)
  }
}
