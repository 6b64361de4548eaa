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

      A running node uses the new certificates within a minute. See docs/operating.md#renew-certificates.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    name: .customLong("profile"), help: ArgumentHelp("A profile that holds an intermediate CA.", valueName: "dir"),
    completion: .directory)
  var authorityProfile: String?

  @Option(
    help: ArgumentHelp("A file with the root key or recovery code; - asks.", valueName: "file"),
    completion: .file())
  var rootKey: String?

  @Option(help: "Days of validity (default: as long as the intermediate CA).")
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
