// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trees
internal import Trust

/// The people whom permissions name, but who were removed or have expired. Covers the credentials that the caller may
/// see.
package struct AbsentPeople: Sendable {
  private static let timeLimit: Duration = .seconds(5)
  private static let parallelCount: Int = 32

  private var absences: [RemotePath: AccessHolder.Absence] = [:]

  package init(among holders: [AccessHolder], _ client: Client) async {
    var limited: Client = client
    limited.timeout = min(client.timeout ?? Self.timeLimit, Self.timeLimit)
    let deadline: ContinuousClock.Instant = .now + Self.timeLimit
    var paths: ArraySlice<RemotePath> = ArraySlice(
      Set(holders.filter { $0.kind == .person }.map { RemotePath(text: $0.path) }))
    var found: [(path: RemotePath, id: BlocktreeClient.FileID)] = []
    while !paths.isEmpty, ContinuousClock.now < deadline {
      let batch: [RemotePath] = Array(paths.prefix(Self.parallelCount))
      paths.removeFirst(batch.count)
      let results: [Result<FileInfo, any Error>] = await batch.concurrentResults { [limited] in
        try await limited.stat($0.text, followsLink: false)
      }
      for (path, result) in zip(batch, results) {
        switch result {
        case .success(let info) where info.type == .credential: found.append((path, info.id))
        case .failure(let error) where LookupFailure(error) != .absent:
          guard (error as? BlocktreeError)?.reason == .permissionDenied, ContinuousClock.now < deadline else { break }
          if await limited.lacksCredential(at: path.text) { self.absences[path] = .removed }
        default: self.absences[path] = .removed
        }
      }
    }
    for row in (try? await CredentialListing(limited, .user).rows(found)) ?? [] {
      if let end = row.end, end < .now { self.absences[RemotePath(text: row.path)] = .expired }
    }
  }

  package func marking(_ holder: AccessHolder) -> AccessHolder {
    var marked: AccessHolder = holder
    if holder.kind == .person { marked.absence = self.absences[RemotePath(text: holder.path)] }
    return marked
  }
}
