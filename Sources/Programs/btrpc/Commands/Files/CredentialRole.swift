// SPDX-License-Identifier: Apache-2.0

private import Administration
internal import BlocktreeClient
private import Support
internal import Trees
private import Trust

/// The kind of holder that a credential file stands for.
enum CredentialRole: String {
  case user, device, login, node
  /// A process that hosts none of a node's services.
  case program

  /// A listing is useful without the roles, so it does not wait long for them.
  private static let timeout: Duration = .seconds(2)

  /// Reads the credentials in batches. The result is keyed by path, and lacks those that are invalid or unreadable.
  static func find(_ files: [(path: RemotePath, id: FileID)], _ client: Client) async -> [String: CredentialRole] {
    guard !files.isEmpty else { return [:] }
    let roles: [String: CredentialRole]? = try? await withTimeout(self.timeout) {
      async let users = Self.roles(of: .user, files, client)
      return try await Self.roles(of: .process, files, client).merging(users) { first, _ in first }
    }
    return roles ?? [:]
  }

  private static func roles(
    of kind: VerifiedCredential.PrincipalKind, _ files: [(path: RemotePath, id: FileID)], _ client: Client
  ) async throws -> [String: CredentialRole] {
    var roles: [String: CredentialRole] = [:]
    // Only a verified credential has a date of expiry.
    for row in try await CredentialListing(client, kind).rows(files) where row.expires != nil {
      if let services = row.services {
        roles[row.path] = Service.all.contains { services.contains($0.name) } ? .node : .program
      } else {
        roles[row.path] = row.device == nil ? .user : row.isLogin == true ? .login : .device
      }
    }
    return roles
  }
}
