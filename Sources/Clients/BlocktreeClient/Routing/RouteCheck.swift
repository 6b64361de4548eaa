// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Trust

/// Asks the clusters above a remembered one whether it still serves a path. Its nodes may have been removed.
///
/// The check is a read with its own time limit, so the operation itself is not lost at an unreachable parent cluster.
struct RouteCheck: Sendable {
  private let router: ClientRouter
  private let kind: RoutedService
  /// The directory of the remembered cluster.
  private let directory: TreePath
  private let path: TreePath

  /// Nil if no cluster is above the directory, or the path is outside it.
  init?(_ router: ClientRouter, _ kind: RoutedService, directory: TreePath, path: TreePath) {
    guard !directory.isRoot, directory.isSameOrAncestor(of: path) else { return nil }
    (self.router, self.kind, self.directory, self.path) = (router, kind, directory, path)
  }

  /// Withdraws the route if another cluster serves the path now.
  ///
  /// - Returns: whether it was withdrawn. False also if the answer is unknown.
  func run(within timeout: Duration) async -> Bool {
    guard (try? await self.isServedElsewhere(timeout)) == true else { return false }
    self.router.withdrawRoute(to: self.directory, self.kind)
    return true
  }

  private func isServedElsewhere(_ timeout: Duration) async throws -> Bool {
    // The parent cluster always answers for the directory itself, and redirects only for names in it.
    let inside: TreePath = self.path == self.directory ? try self.directory.child("-") : self.path
    var search: RouteSearch = RouteSearch(inside, levels: inside.depth - self.directory.depth + 1)
    if self.router.canFindRootByDNS(.files) { self.router.addRootRoute(.files) }
    let reached: TreePath = try await self.router.performRouted(&search, timeout: timeout, isMutation: false) {
      if $0.cluster.home.isAncestor(of: self.directory) { try await Self.lookUpPath(&$0) }
      return $0.cluster.home
    }
    return reached.isAncestor(of: self.directory) || search.isRedirected && reached != self.directory
  }

  /// Returns if the cluster serves the path itself.
  private static func lookUpPath(_ attempt: inout ClusterAttempt) async throws {
    let request: Blocktree_V1_StatRequest = .with { $0.path = attempt.path }
    attempt.clusterCallState.waitsForProcesses = false
    do {
      _ = try await attempt.call { try await $0.filesystem.stat(request, options: $1) }
    } catch let error as BlocktreeError where error.reason == .notFound {
      // Only the serving cluster can know that.
    }
  }
}
