// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The least space that the files of a copy take when it is complete. Files whose effect is uncertain count as empty.
struct CopyDemand: Sendable {
  private(set) var byteCount: UInt64 = 0
  /// The files at the destination that the copy may replace.
  private(set) var replaced: Set<FileID> = []
  /// The part of ``byteCount`` that those files take already.
  private var replacedByteCount: UInt64 = 0

  /// Sources for one directory, and its path if files in it may have their names.
  private typealias Step = (sources: @Sendable () async throws -> [CopySource], present: RemotePath?)

  /// For more names, one listing is cheaper.
  private static let lookupCountMax: Int = 4

  var growth: UInt64 { self.byteCount - min(self.replacedByteCount, self.byteCount) }

  private init() {}

  init(of sources: [CopySource], in quotas: CopyQuotas, conflicts: CopyQuotas.Conflicts) async throws {
    let start: Step = ({ sources }, conflicts == .avoid ? nil : quotas.directory)
    let parts: [CopyDemand] = try await TreeWalk.run(from: start, directoryCountMax: .max) {
      try await Self.visit($0, quotas, conflicts)
    }.findings
    for part in parts {
      self.add(part.byteCount, replacing: part.replacedByteCount)
      self.replaced.formUnion(part.replaced)
    }
  }

  private mutating func add(_ byteCount: UInt64, replacing replacedByteCount: UInt64 = 0) {
    self.byteCount += min(byteCount, .max - self.byteCount)
    self.replacedByteCount += min(replacedByteCount, .max - self.replacedByteCount)
  }

  private static func visit(_ step: Step, _ quotas: CopyQuotas, _ conflicts: CopyQuotas.Conflicts) async throws -> (
    CopyDemand, [Step]
  ) {
    try Task.checkCancellation()
    let sources: [CopySource] = try await step.sources()
    var present: [RemotePath: FileInfo] = [:]
    if let directory = step.present { present = try await Self.files(like: sources, in: directory, quotas.client) }
    var (demand, below): (CopyDemand, [Step]) = (CopyDemand(), [])
    for source in sources {
      let byteCount: UInt64 = source.byteCount(sectorSize: quotas.sectorSize)
      guard let path = step.present?.appending(source.name), let old = present[path] else {
        demand.add(byteCount)
        if let entries = source.entries { below.append((entries, nil)) }
        continue
      }
      if let entries = source.entries {
        // Another cluster has its own quotas.
        if old.type == .directory, quotas.storesEntries(of: old) { below.append((entries, path)) }
        continue
      }
      demand.replaced.insert(old.id)
      // The new file may inherit another owner, or stay a hard link.
      guard old.type == .file, old.linkCount == 1, quotas.isCaller(old.owner) else { continue }
      let oldByteCount: UInt64 = quotas.byteCount(of: old)
      demand.add(conflicts == .replace ? byteCount : min(byteCount, oldByteCount), replacing: oldByteCount)
    }
    return (demand, below)
  }

  /// Includes all files that have the name of a source. Throws if that is impossible.
  private static func files(like sources: [CopySource], in directory: RemotePath, _ client: Client) async throws
    -> [RemotePath: FileInfo]
  {
    var files: [RemotePath: FileInfo] = [:]
    if sources.count <= Self.lookupCountMax {
      for path in sources.map({ directory.appending($0.name) }) {
        do {
          files[path] = try await client.stat(path.text, followsLink: false)
        } catch let error as BlocktreeError where error.reason == .notFound {}
      }
      return files
    }
    for try await entry in client.list(directory.text, includesInfo: true) {
      let path: RemotePath = directory.appending(entry.name)
      files[path] = entry.info
      if entry.info == nil { files[path] = try await client.stat(path.text, followsLink: false) }
    }
    return files
  }
}
