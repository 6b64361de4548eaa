// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trees

/// Searches below a directory for access that the directory's own report does not show. All searches of one value
/// share a time limit.
package struct AccessSearch: Sendable {
  private static let directoryCountMax: Int = 5_000
  private static let findingCountMax: Int = 1_000

  /// A holder's access to a file below the directory.
  package struct Finding: Sendable, Encodable {
    package var path: String
    package var holder: AccessHolder
  }

  package struct Result: Sendable, Encodable {
    package var findings: [Finding] = []
    /// False if a limit was reached, or if the caller could not examine a file.
    package var isComplete: Bool = true
  }

  private var client: Client
  private let deadline: ContinuousClock.Instant

  package init(_ client: Client, timeLimit: Duration = .seconds(10)) {
    (self.client, self.deadline) = (client, .now + timeLimit)
    self.client.timeout = min(client.timeout ?? timeLimit, timeLimit)
  }

  /// The access in a shared folder that its share does not give: by grants, keys, hard links and nested shares.
  package func exceptions(in folder: AccessReport) async -> Result {
    await self.run(below: folder) { file in
      let info: FileInfo = file.info
      if info.share == nil, info.access.isEmpty, info.readcaps.isEmpty, info.linkCount <= 1 { return [] }
      return file.holders.filter { holder in
        !holder.isSystem
          && (holder.has(.list) || holder.has(.otherName) || holder.reasons.contains { $0.path == file.path })
      }
    }
  }

  /// The owners of the files that a handover gives to the manager of an automatic share.
  func otherOwners(in folder: AccessReport, of share: AccessReport.SharedFolder) async -> Result {
    await self.run(below: folder) { file in
      guard let inner = file.sharedFolder, inner.isAutomatic, inner.manager == share.manager,
        file.info.type == .directory || file.info.linkCount == 1,
        !file.info.owner.utf8.elementsEqual(share.manager.utf8)
      else { return [] }
      return file.holder(at: file.info.owner).map { [$0] } ?? []
    }
  }

  /// The files below a directory that a holder can change by their modes.
  func writableFiles(of holder: AccessHolder, below directory: AccessReport) async -> [Finding] {
    await self.run(below: directory) { file in
      let found: AccessHolder? = file.holder(at: holder.path, isGroup: holder.kind == .group)
      return [found].compactMap(\.self).filter { $0.mayWrite && $0.has(.mode) }
    }.findings
  }

  /// The access that some holders have below a directory, for other reasons than those for the directory itself.
  func remainingAccess(of holders: [AccessHolder], below directory: AccessReport) async -> Result {
    await self.run(below: directory) { file in
      holders.flatMap { above in
        let found: [AccessHolder?] =
          [file.holder(at: above.path, isGroup: above.kind == .group)]
          + file.info.readcaps.filter { $0.hasPrefix(above.path + "@") }.map { file.holder(at: $0) }
        return found.compactMap(\.self).filter { holder in
          holder.reasons.contains { !above.reasons.contains($0) && !(above.mayEnter && $0.cause == .mode) }
        }
      }
    }
  }

  private func run(below top: AccessReport, select: @escaping @Sendable (AccessReport) -> [AccessHolder]) async
    -> Result
  {
    var all: Result = Result()
    guard top.info.type == .directory else { return all }
    let walk: (findings: [Result], isComplete: Bool)? = try? await TreeWalk.run(
      from: top, directoryCountMax: Self.directoryCountMax
    ) {
      await self.visit($0, select)
    } continues: { found in
      all.findings += found.findings
      all.isComplete = all.isComplete && found.isComplete
      return all.findings.count < Self.findingCountMax && ContinuousClock.now < self.deadline
    }
    all.findings.sort { $0.path < $1.path }
    all.isComplete = all.isComplete && walk?.isComplete == true
    return all
  }

  private func visit(_ directory: AccessReport, _ select: (AccessReport) -> [AccessHolder]) async -> (
    Result, [AccessReport]
  ) {
    var (result, below): (Result, [AccessReport]) = (Result(), [])
    do {
      for try await entry in self.client.list(directory.path, includesInfo: true)
      where entry.type == .file || entry.type == .directory {
        guard ContinuousClock.now < self.deadline, result.findings.count < Self.findingCountMax,
          below.count < Self.directoryCountMax
        else {
          result.isComplete = false
          break
        }
        var file: AccessReport? = entry.info.flatMap { directory.entry(entry.name, $0) }
        if let linked = file, linked.isEstimate { file = (try? await self.client.access(to: linked.path)) ?? linked }
        if file?.omitsNames != false { result.isComplete = false }
        guard let file else { continue }
        result.findings += select(file).map { Finding(path: file.path, holder: $0) }
        if entry.type == .directory { below.append(file) }
      }
    } catch {
      result.isComplete = false
    }
    return (result, below)
  }
}
