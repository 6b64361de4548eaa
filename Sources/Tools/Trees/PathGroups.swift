// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trust

/// Changes the paths of a command in order, but overlaps changes that cannot affect each other, so that they share
/// commits. A group consists of consecutive paths that name different regular files in one directory.
package enum PathGroups {
  /// A path whose turn has come.
  package struct Target: Sendable {
    package let path: RemotePath
    /// The result of a `stat` that does not follow a final link, made after all earlier groups had ended. Nil if the
    /// path was not looked up.
    package var lookup: Result<FileInfo, any Error>?
    /// Whether other paths are changed at the same time.
    package var isInGroup: Bool = false

    /// Nil if the path must run alone. Removing a file can delete or rename its versions in the trash.
    fileprivate var independentFile: FileID? {
      guard case .success(let info)? = self.lookup, info.type == .file,
        (try? TreePath(parsing: self.path.pathInDomain))?.namesTrashItem == false
      else { return nil }
      return info.id
    }
  }

  private static let countMax: Int = 64

  /// Calls `change` for each path, and then `report` in the order of the paths. The next group begins after these
  /// reports, unless one of them throws.
  package static func forEach<Value: Sendable>(
    _ paths: [RemotePath], in operations: any FileOperations,
    change: @escaping @Sendable (Target) async throws -> Value,
    report: (RemotePath, Result<Value, any Error>) throws -> Void
  ) async throws {
    // The next run is the last element.
    var runs: [[RemotePath]] = Self.runs(of: paths).reversed()
    while let run = runs.popLast() {
      let groups: [[Target]] = Self.groups(of: await Self.lookUp(run, in: operations))
      // The first group can change what the other paths lead to, so those are looked up again.
      runs += groups.dropFirst().reversed().map { $0.map(\.path) }
      var group: [Target] = groups.first ?? []
      for index in group.indices { group[index].isInGroup = group.count > 1 }
      for (target, result) in zip(group, await group.concurrentResults(change)) { try report(target.path, result) }
    }
  }

  /// Splits the paths where their directory changes, and at the limit.
  private static func runs(of paths: [RemotePath]) -> [[RemotePath]] {
    var runs: [[RemotePath]] = []
    for path in paths {
      if let run = runs.last, run.count < Self.countMax, run.first?.parent == path.parent {
        runs[runs.count - 1].append(path)
      } else {
        runs.append([path])
      }
    }
    return runs
  }

  private static func lookUp(_ run: [RemotePath], in operations: any FileOperations) async -> [Target] {
    guard run.count > 1 else { return run.map { Target(path: $0) } }
    let lookups: [Result<FileInfo, any Error>] = await run.concurrentResults {
      try await operations.stat($0.text, followsLink: false)
    }
    return zip(run, lookups).map { Target(path: $0, lookup: $1) }
  }

  private static func groups(of run: [Target]) -> [[Target]] {
    var groups: [[Target]] = []
    // The files of the last group; empty if it takes no more.
    var files: Set<FileID> = []
    for target in run {
      let file: FileID? = target.independentFile
      if let file, !files.isEmpty, files.insert(file).inserted {
        groups[groups.count - 1].append(target)
      } else {
        groups.append([target])
        files = file.map { [$0] } ?? []
      }
    }
    return groups
  }
}
