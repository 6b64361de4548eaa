// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees
internal import Trust

/// The option that leaves sites out of a domain's backups.
struct SiteExceptions: ParsableArguments {
  @Option(
    name: .customLong("except"),
    help: ArgumentHelp("Leave out this site, but not the sites below it; may be repeated.", valueName: "site"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var sites: [RemotePath] = []

  private static let countMax: Int = 1_024
  private static let checkTimeout: Duration = .seconds(5)

  func validate() throws {
    guard self.sites.count <= Self.countMax else { throw ValidationError("Name at most \(Self.countMax) sites.") }
  }

  /// Refuses to leave out the cluster that the command is for.
  func validate(for scope: ClusterScope) throws {
    let own: RemotePath = scope.path ?? RemotePath(text: "/")
    guard self.sites.contains(where: { $0.isSameOrAncestor(of: own) && own.isSameOrAncestor(of: $0) }) else { return }
    throw ValidationError("--except cannot leave out \(own) itself. To back up one cluster, name it with --path.")
  }

  /// The directories of the sites. Refuses a path that is known not to be a site, but accepts a site that is offline.
  func checkedDirectories(_ client: Client) async throws -> [TreePath] {
    var client: Client = client
    client.timeout = min(client.timeout ?? Self.checkTimeout, Self.checkTimeout)
    var directories: [TreePath] = []
    for site in self.sites {
      let directory: TreePath = try site.treePathCheckingDomain(in: client.profile)
      guard try await Self.mayHaveCluster(directory, client) else {
        throw CommandFailure(about: site, "this is not the top directory of a site; 'btrpc status' lists the clusters")
      }
      directories.append(directory)
    }
    return directories
  }

  private static func mayHaveCluster(_ directory: TreePath, _ client: Client) async throws -> Bool {
    if directory.isRoot { return true }
    do {
      return try await client.stat(directory.description, followsLink: false).servedByGeneration != nil
    } catch let error as BlocktreeError {
      return error.reason != .notFound && error.reason != .notDirectory
    }
  }
}
