// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trust
package import Web

/// Gives the web page the same texts and operations as the commands of `btrpc`.
package struct WebBackend: CommandLineFunctions {
  let options: GlobalOptions

  package init(options: GlobalOptions) { self.options = options }

  // MARK: Texts

  package func sentence(for error: any Error, about path: String?, isNew: Bool) -> String {
    let isSaidAlready = error is PathFailure || error is CommandFailure || error is TrashError
    let failure =
      path.map { isSaidAlready ? error : PathFailure(path: $0, error: error, concernsNewPath: isNew) } ?? error
    return String(ErrorText.line(for: failure).dropFirst("btrpc: ".count))
  }

  package func cause(of error: any Error) -> any Error {
    var error = error
    while let failure = error as? PathFailure { error = failure.error }
    return error
  }

  package func notes(on report: RestoreReport) -> [String] { TrashText.notes(on: report) }
  package func escapingInvisibles(_ text: String) -> String { Terminal.escaped(text) }
  package func size(_ byteCount: UInt64) -> String { Format.size(byteCount) }
  package func time(_ time: Timestamp) -> String { Format.time(time) }
  package func duration(_ duration: Duration) -> String { Format.duration(duration) }

  // MARK: Trees

  // WebDAV clients save a file by renaming a new one to the old name, and set no modes. So the new file inherits the
  // access rules of the old one.

  package func move(_ path: String, to newPath: String, replaces: Bool, _ client: Client) async throws {
    do {
      try await client.rename(path, to: newPath, replaces: replaces, inheriting: .all)
    } catch let error as BlocktreeError where error.reason == .crossGeneration {
      let (source, destination) = try (RemotePath.parse(path), RemotePath.parse(newPath))
      try await client.requireNoMoreReaders(from: source, to: destination)
      _ = try await CrossClusterMove(client: client, replaces: replaces, inheriting: .all).run(source, to: destination)
    }
  }

  package func copy(_ path: String, to newPath: String, replaces: Bool, _ client: Client) async throws {
    try await CrossClusterMove(client: client, replaces: replaces, inheriting: .all)
      .copyOnly(RemotePath.parse(path), to: RemotePath.parse(newPath))
  }

  package func trashCopier(_ client: Client) -> any TrashCopier { CrossClusterRestore(client: client) }

  // MARK: The domain

  package func examine(_ client: Client) async -> DomainStatus {
    var facts = DomainFacts(now: .now, release: Release.name, processes: [])
    facts.profileDirectory = self.options.profileDirectory
    facts.isAnonymous = client.profile.path == nil
    facts.expiryReminder = client.profile.expiryReminder()
    var omissions: [String] = []
    do { facts.backups = try BackupPlans.read(self.options.profileDirectory) } catch {
      omissions.append("backups were not checked: \(ErrorText.line(for: error).dropFirst("btrpc: ".count))")
    }
    guard let start = RemotePath(argument: "/") else { return DomainStatus(domain: client.domain, time: facts.now) }
    let limit = min(
      self.options.clientConfiguration.timeout ?? DomainExamination.queryTimeoutMax,
      DomainExamination.queryTimeoutMax)
    var client = client
    client.timeout = limit
    let result = await DomainExamination(client: client, start: start, queryTimeout: limit).run(facts)
    var picture = DomainStatus(result.facts, domain: client.domain)
    picture.omissions = omissions + result.omissions
    await picture.addLinks(client)
    return picture
  }

  package func people(_ client: Client) async throws -> DomainPeopleList { try await PeopleSearch(client).run() }
}
