// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import BlocktreeClient

/// The items that several clusters list when `btrpc doctor` asks them at the same time.
package struct ClusterListing<Item: Sendable>: Sendable {
  /// Nil if no cluster has returned a list.
  package private(set) var items: [Item]?
  /// One sentence for each cluster that failed, sorted. A cluster has not failed if it refuses the caller.
  package private(set) var omissions: [String] = []

  /// - Parameters:
  ///   - subject: the name of the items in an omission, in the plural.
  ///   - list: asks the cluster that serves a directory.
  fileprivate init(
    of subject: String, in directories: [String], _ list: @escaping @Sendable (String) async throws -> [Item]
  ) async {
    let answers = await withTaskGroup(of: (String, Result<[Item], any Error>).self) { tasks in
      for directory in directories {
        tasks.addTask {
          do { return (directory, .success(try await list(directory))) } catch { return (directory, .failure(error)) }
        }
      }
      return await tasks.reduce(into: []) { $0.append($1) }
    }
    for (directory, answer) in answers.sorted(by: { $0.0 < $1.0 }) {
      switch answer {
      case .success(let found): self.items = (self.items ?? []) + found
      case .failure(let error as BlocktreeError) where error.code == .permissionDenied: break
      case .failure(let error):
        let reason = ErrorText.sentence(for: error)
        self.omissions.append("\(subject) in \(Terminal.escaped(directory)) were not checked: \(reason)")
      }
    }
  }
}

extension ClusterListing<SpaceLimit> {
  /// Lists the limits on space of the clusters that serve the directories.
  package static func spaceLimits(in directories: [String], _ client: Client) async -> Self {
    await Self(of: "limits on space", in: directories) { try await client.cluster(serving: $0).spaceLimits() }
  }
}

extension ClusterListing<EarlyDeletions> {
  /// Lists the recent early deletions of the clusters that serve the directories.
  static func earlyDeletions(in directories: [String], _ client: Client) async -> Self {
    await Self(of: "early deletions from the trash", in: directories) { directory in
      let status = try await client.statFilesystem(directory)
      guard let time = status.lastEarlyDeletion else { return [] }
      return [EarlyDeletions(directory: directory, itemCount: status.earlyDeletedItemCount, lastTime: time)]
    }
  }
}

extension ClusterListing<BackgroundTask> {
  /// Lists the background tasks of the clusters that serve the directories: each task once, the oldest first.
  package static func tasks(in directories: [String], _ client: Client) async -> Self {
    var listing = await Self(of: "background tasks", in: directories) { try await client.tasks(at: $0) }
    listing.items = listing.items.map { tasks in
      Dictionary(grouping: tasks, by: \.id).values.compactMap(\.first)
        .sorted { ($0.started, $0.id) < ($1.started, $1.id) }
    }
    return listing
  }
}
