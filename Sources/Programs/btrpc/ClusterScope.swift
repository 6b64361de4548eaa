// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// Selects the cluster of a command.
struct ClusterScope: ParsableArguments {
  @Option(
    name: [.customLong("path"), .customLong("scope")],
    help: ArgumentHelp(
      "The cluster that stores this directory's new files (default: the profile's).",
      valueName: "path"), completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  func cluster(_ client: Client) async throws -> ClusterClient {
    guard let path else { return client.cluster }
    return try await withErrorPath(path.text) { try await client.cluster(serving: path.text) }
  }
}
