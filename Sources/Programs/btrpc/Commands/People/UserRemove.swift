// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// `btrpc user remove`
struct UserRemove: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "remove",
    abstract: "Remove a user or one device, and lock it out permanently.",
    discussion: """
      EXAMPLES:
        btrpc user remove /bob
        btrpc user remove /ann --device laptop

      The user's devices and logins are removed too. The files stay.

      See docs/users.md#remove-a-user.
      """,
    aliases: ["rm"])

  @OptionGroup var options: GlobalOptions

  @OptionGroup var device: DeviceOption

  @Argument(help: "The path of the user's credential.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  func run(_ client: Client) async throws {
    if let name = self.device.name {
      let path: String = try await Devices(client).remove(named: name, of: self.path.text)
      if self.options.json { try JSONOutput.print(CredentialRemoval.Removed(path: path)) }
      return
    }
    let devices: [DeviceClaim] = (try? await Devices(client).list(of: self.path.text)) ?? []
    try await CredentialRemoval(client: client, kind: .user).remove(self.path, json: self.options.json)
    DeviceOption.reportRemoval(of: devices, with: self.path)
    for note in await AccessAdvice(client).afterRemovingUser(self.path.pathInDomain) {
      CommandOutput.printNote(note.description, about: self.path.text)
    }
  }
}

/// Removes a credential from the tree if it has the expected kind.
struct CredentialRemoval {
  let client: Client
  let kind: VerifiedCredential.PrincipalKind

  fileprivate struct Removed: Encodable {
    var path: String
  }

  func requireKind(of path: RemotePath) async throws {
    guard try await self.storedKind(at: path) == self.kind else {
      throw CommandFailure(
        "\(path): this is not the credential of a \(self.kind.rawValue); see 'btrpc \(self.kind.rawValue) list'")
    }
  }

  private func storedKind(at path: RemotePath) async throws -> VerifiedCredential.PrincipalKind? {
    do {
      let info: FileInfo = try await self.client.stat(path.text, followsLink: false)
      guard info.type == .credential else { return nil }
      return try await self.client.principalKind(of: info.id, at: path)
    } catch let error as BlocktreeError {
      return try await self.client.removableCredential(at: path.text, after: error).kind
    }
  }

  func remove(_ path: RemotePath, json: Bool) async throws {
    try await withErrorPath(path.text) {
      try await self.requireKind(of: path)
      try await self.client.removeCredentialFile(path.text)
    }
    if json { try JSONOutput.print(Removed(path: path.pathInDomain)) }
  }
}
