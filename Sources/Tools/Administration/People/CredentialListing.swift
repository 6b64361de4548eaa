// SPDX-License-Identifier: Apache-2.0

package import Trees
package import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
package import Trust

/// Finds credential files, and verifies their contents.
package struct CredentialListing {
  private let client: Client
  /// Nil for all kinds.
  package let kind: VerifiedCredential.PrincipalKind?
  private let verifier: ChainVerifier

  package init(_ client: Client, _ kind: VerifiedCredential.PrincipalKind?) {
    self.client = client
    self.kind = kind
    self.verifier = ChainVerifier(root: client.profile.root)
  }

  package struct Row: Encodable {
    package var path: String
    package var services: [String]?
    package var addresses: [String]?
    package var expires: String?
    var keyID: String?
    /// Why the credential is not valid.
    package var problem: String?
    /// The time in `expires`, for the page of `btrpc web`. The JSON output does not contain it.
    var end: Timestamp?
    /// For a device: its person, its name, and whether it is a login.
    package var person: String?
    package var device: String?
    package var isLogin: Bool?
    var file: VerifiedCredentialFile?

    private enum CodingKeys: String, CodingKey {
      case path, services, addresses, expires, keyID, problem, person, device, isLogin
    }
  }

  package struct Result {
    /// Sorted by path.
    package var rows: [Row] = []
    /// The errors of the paths at or below which credentials may be missing.
    package var gaps: [(path: RemotePath, error: BlocktreeError)] = []
  }

  /// The credentials below a directory. Leaves out subdirectories that the caller may not list.
  ///
  /// - Parameter limit: the time for the search; nil for no limit.
  package func list(below top: RemotePath, within limit: Duration? = nil) async throws -> Result {
    let start: TreePath = try await withErrorPath(top.text) { try self.client.parsedPath(top.text) }
    let search: TreeSearch.Findings = try await TreeSearch(self.client, for: .credentials, within: limit)
      .run(from: [start])
    if let error = search.failures[start], search.credentials.isEmpty {
      try await withErrorPath(top.text) { throw error }
    }
    let gaps: [(path: RemotePath, error: BlocktreeError)] = search.failures.filter {
      LookupFailure($0.value) == .unknown || $0.value.reason == .noKey
    }
    .sorted { $0.key < $1.key }.map { (top.inSameForm($0.key), $0.value) }
    let read: Result = try await self.read(search, below: top)
    return Result(rows: read.rows, gaps: gaps + read.gaps)
  }

  /// The credentials that a search has found. The gaps do not include the failures of the search itself.
  func read(_ search: TreeSearch.Findings, below top: RemotePath) async throws -> Result {
    let found: [(path: RemotePath, id: BlocktreeClient.FileID)] = search.credentials
      .sorted { ($0.key.depth, $0.key) < ($1.key.depth, $1.key) }.map { (top.inSameForm($0.key), $0.value) }
    let read: Result = try await self.read(
      found, avoiding: search.delegated.filter { search.failures[$0] != nil }.sorted().map(top.inSameForm))
    return Result(rows: read.rows.sorted { $0.path < $1.path }, gaps: read.gaps)
  }

  /// The contents of the credential files that were found.
  package func rows(_ found: [(path: RemotePath, id: BlocktreeClient.FileID)]) async throws -> [Row] {
    let result: Result = try await self.read(found)
    if let (path, error) = result.gaps.first { try await withErrorPath(path.text) { throw error } }
    return result.rows
  }

  /// - Parameter silent: sites that have not answered. The credentials that were found in them are stored above.
  private func read(_ found: [(path: RemotePath, id: BlocktreeClient.FileID)], avoiding silent: [RemotePath] = [])
    async throws -> Result
  {
    var result: Result = Result()
    // Each generation is stored by its own cluster.
    for (_, stored) in Dictionary(grouping: found, by: \.id.generation).sorted(by: { $0.key < $1.key }) {
      guard let first = stored.first else { continue }
      do {
        let place: RemotePath = silent.first { $0.isSameOrAncestor(of: first.path) } ?? first.path
        let sectors: SectorClient = try await self.client.sectors(storing: first.id, at: place.text)
        // Read as many records as one call permits.
        for start in stride(from: 0, to: stored.count, by: 256) {
          try await self.read(Array(stored[start...].prefix(256)), sectors, into: &result)
        }
      } catch let error as BlocktreeError {
        result.gaps += stored.map { ($0.path, error) }
      }
    }
    result.rows = Self.markingOrphans(result.rows)
    return result
  }

  /// One credential that was removed since the search makes the node refuse its whole batch, so this splits the batch.
  private func read(
    _ batch: [(path: RemotePath, id: BlocktreeClient.FileID)], _ sectors: SectorClient, into result: inout Result
  ) async throws {
    do { result.rows += try await self.rows(batch, sectors) } catch let error as BlocktreeError
      where error.reason == .permissionDenied
    {
      if batch.count > 1 {
        try await self.read(Array(batch[..<(batch.count / 2)]), sectors, into: &result)
        try await self.read(Array(batch[(batch.count / 2)...]), sectors, into: &result)
      } else if let path = batch.first?.path,
        try await self.client.statIfPresent(self.client.parsedPath(path.text)) != nil
      {
        result.gaps.append((path, error))
      }
    }
  }

  /// Marks devices whose person has expired, was removed or has new keys. A restore can leave their files behind.
  private static func markingOrphans(_ rows: [Row]) -> [Row] {
    var people: [TreePath: VerifiedCredentialFile] = [:]
    for file in rows.compactMap(\.file) { people[file.credential.path] = file }
    return rows.map { row in
      guard let device = row.file?.credential.device else { return row }
      if let person = people[device.person], device.belongs(to: person.claims, formerSerial: nil) {
        var bounded: Row = row
        let end: Timestamp = Timestamp(clampingSeconds: person.credential.notAfter.timeIntervalSince1970)
        if let own = row.end, end < own { (bounded.end, bounded.expires) = (end, end.description) }
        if person.credential.notAfter < .now { bounded.problem = "its user has expired" }
        return bounded
      }
      var orphan: Row = row
      orphan.problem = "its user was removed or has new keys"
      return orphan
    }
  }

  private static func problem(_ credential: VerifiedCredential, at path: RemotePath) -> String? {
    // The path may be a URI. Compare bytes: names that look equal may differ.
    if !credential.path.bytes.elementsEqual(path.pathInDomain.utf8) { return "it is for another path" }
    // The tree learns of a renewal only when the holder connects.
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
        guard self.kind == nil || verified.credential.kind == self.kind else { continue }
        let device: DeviceClaim? = verified.credential.device
        let expiry = Timestamp(clampingSeconds: verified.credential.notAfter.timeIntervalSince1970)
        rows.append(
          Row(
            path: place.path.text, services: self.kind == .process ? verified.services.map(\.name) : nil,
            addresses: self.kind == .process ? verified.addresses.map(\.description) : nil,
            expires: expiry.description, keyID: verified.credential.keyID.description,
            problem: Self.problem(verified.credential, at: place.path), end: expiry,
            person: device?.person.description, device: device?.name, isLogin: device?.isLogin, file: verified))
      } catch {
        // List an invalid credential in any case, because its kind is unknown.
        rows.append(Row(path: place.path.text, problem: error.sentence))
      }
    }
    return rows
  }
}
