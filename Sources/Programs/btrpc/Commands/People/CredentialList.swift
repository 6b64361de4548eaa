// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
package import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
internal import Trust

/// `btrpc process list`
package struct ProcessList: ClientCommand {
  package static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the processes whose credentials are below a directory.",
    discussion: """
      EXAMPLES:
        btrpc process list
        btrpc --json process list /site1 | jq -r '.[].addresses[]'
      """)

  @OptionGroup package var options: GlobalOptions

  @Argument(help: "Where to look (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  package init() {}

  package func run(_ client: Client) async throws {
    try await CredentialListing(client, .process).print(below: self.path, json: self.options.json)
  }
}

/// `btrpc user list`
package struct UserList: ClientCommand {
  package static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the users whose credentials are below a directory.",
    discussion: """
      EXAMPLES:
        btrpc user list /people
      """)

  @OptionGroup package var options: GlobalOptions

  @Argument(help: "Where to look (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  package init() {}

  package func run(_ client: Client) async throws {
    try await CredentialListing(client, .user).print(below: self.path, json: self.options.json)
  }
}

/// Finds credential files, and verifies their contents.
struct CredentialListing {
  private let client: Client
  private let kind: VerifiedCredential.PrincipalKind
  private let verifier: ChainVerifier

  init(_ client: Client, _ kind: VerifiedCredential.PrincipalKind) {
    self.client = client
    self.kind = kind
    self.verifier = ChainVerifier(root: client.profile.root)
  }

  struct Row: Encodable {
    var path: String
    var services: [String]?
    var addresses: [String]?
    var expires: String?
    var keyID: String?
    /// Why the credential is not valid.
    var problem: String?
    /// The time in `expires`, for the page of `btrpc web`. The JSON output does not contain it.
    var end: Timestamp?

    private enum CodingKeys: String, CodingKey { case path, services, addresses, expires, keyID, problem }
  }

  /// Whether a file is a credential of this kind.
  func isMatchingCredential(_ id: BlocktreeClient.FileID, at path: RemotePath) async throws -> Bool {
    let sectors = try await self.client.sectors(storing: id, at: path.text)
    guard let record = try await sectors.readRecords([id]).first,
      let file = try? CredentialFile(bytes: Array(record.credential))
    else { return false }
    return (try? file.verifyAsOfIssue(with: self.verifier).credential.kind) == self.kind
  }

  func print(below directory: RemotePath?, json: Bool) async throws {
    guard let directory = directory ?? RemotePath(argument: "/") else { return }
    var rows: [Row] = []
    let found = try await withErrorPath(directory.text) { try await self.findCredentialFiles(in: directory) }
    rows = try await self.rows(found)
    rows.sort { $0.path < $1.path }
    if json { return try JSONOutput.print(rows) }
    let header = self.kind == .process ? ["Path", "Services", "Addresses", "Expires"] : ["Path", "Expires"]
    let cells = rows.map { row -> [String] in
      let path = Terminal.escaped(row.path)
      let expiry = row.problem.map { "! \($0)" } ?? row.expires.map { String($0.prefix(10)) } ?? ""
      if self.kind == .user { return [path, expiry] }
      return [path, row.services?.joined(separator: ",") ?? "", row.addresses?.joined(separator: ",") ?? "", expiry]
    }
    for line in Format.table([header] + cells) { try CommandOutput.printLine(line) }
  }

  private func findCredentialFiles(
    in directory: RemotePath, isTop: Bool = true
  ) async throws -> [(path: RemotePath, id: BlocktreeClient.FileID)] {
    var found: [(RemotePath, BlocktreeClient.FileID)] = []
    var directories: [RemotePath] = []
    do {
      for try await entry in self.client.list(directory.text) {
        if entry.type == .credential { found.append((directory.appending(entry.name), entry.id)) }
        if entry.type == .directory { directories.append(directory.appending(entry.name)) }
      }
    } catch let error as BlocktreeError where error.reason == .permissionDenied && !isTop {
      return found
    }
    for directory in directories { found += try await self.findCredentialFiles(in: directory, isTop: false) }
    return found
  }

  /// The contents of the credential files that were found.
  func rows(_ found: [(path: RemotePath, id: BlocktreeClient.FileID)]) async throws -> [Row] {
    var rows: [Row] = []
    // Each generation is stored by its own cluster.
    for generation in Set(found.map(\.id.generation)).sorted() {
      let stored = found.filter { $0.id.generation == generation }
      guard let first = stored.first else { continue }
      let sectors = try await withErrorPath(first.path.text) {
        try await self.client.sectors(storing: first.id, at: first.path.text)
      }
      // Read as many records as one call permits.
      for start in stride(from: 0, to: stored.count, by: 256) {
        rows += try await self.rows(Array(stored[start..<min(start + 256, stored.count)]), sectors)
      }
    }
    return rows
  }

  private static func problem(_ credential: VerifiedCredential, at path: RemotePath) -> String? {
    // The path may be a URI. Compare bytes: names that look equal may differ.
    if !credential.path.bytes.elementsEqual(path.pathInDomain.utf8) { return "it is for another path" }
    // A renewed certificate for the same key may exist, which only its holder has.
    return credential.notAfter < .now ? "it has expired, unless it was renewed since" : nil
  }

  private func rows(
    _ found: [(path: RemotePath, id: BlocktreeClient.FileID)], _ sectors: SectorClient
  ) async throws -> [Row] {
    var rows: [Row] = []
    for (place, record) in zip(found, try await sectors.readRecords(found.map(\.id))) {
      guard let file = try? CredentialFile(bytes: Array(record.credential)) else {
        if record.version > 0 { rows.append(Row(path: place.path.text, problem: "it is not a credential")) }
        continue
      }
      do {
        let verified = try file.verifyAsOfIssue(with: self.verifier)
        guard verified.credential.kind == self.kind else { continue }
        let expiry = Timestamp(clampingSeconds: verified.credential.notAfter.timeIntervalSince1970)
        rows.append(
          Row(
            path: place.path.text, services: self.kind == .process ? verified.services.map(\.name) : nil,
            addresses: self.kind == .process ? verified.addresses.map(\.description) : nil,
            expires: expiry.description, keyID: verified.credential.keyID.description,
            problem: Self.problem(verified.credential, at: place.path), end: expiry))
      } catch {
        // List an invalid credential in any case, because its kind is unknown.
        rows.append(Row(path: place.path.text, problem: error.sentence))
      }
    }
    return rows
  }
}
