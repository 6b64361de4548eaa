// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
package import Trust

extension FileRequest {
  /// Performs a request at one cluster.
  typealias Attempt<Result> = (FileRequest, inout ClusterAttempt) async throws -> Result
}

extension OnePathCall {
  func performRouted<Result>(
    by router: ClientRouter, timeout: Duration?, _ attempt: FileRequest.Attempt<Result>
  ) async throws -> Result {
    try await router.performRouted(
      self.routingPath, levels: Self.levelsAbovePath, timeout: timeout, isMutation: self.isMutation
    ) { now in
      var call = self
      if now.hasFollowedSymbolicLinks { call.updatePath(to: now.resolvedPath) }
      return try await attempt(FileRequest(call: call), &now)
    }
  }
}

extension BaseDirectoryCall {
  func performRouted<Result>(
    by router: ClientRouter, timeout: Duration?, _ attempt: FileRequest.Attempt<Result>
  ) async throws -> Result {
    try await router.performRouted(self.directory, timeout: timeout, isMutation: self.isMutation) { now in
      var call: Self = self
      if now.hasFollowedSymbolicLinks { call.directory = now.path }
      return try await attempt(FileRequest(call: call), &now)
    }
  }
}

extension TwoNameCall {
  func performRouted<Result>(
    by router: ClientRouter, timeout: Duration?, _ attempt: FileRequest.Attempt<Result>
  ) async throws -> Result {
    try await router.performRouted(self, timeout: timeout, attempt)
  }
}

extension ClientRouter {
  /// Performs an operation at the cluster that serves its paths.
  func performRouted<Result>(
    _ request: FileRequest, timeout: Duration?, _ attempt: FileRequest.Attempt<Result>
  ) async throws -> Result {
    var call = request.call
    if !self.configuration.keepsReplacedFiles { call.skipTrashForReplaced() }
    let minimumAge = self.configuration.minimumAgeForTrash
    if minimumAge > 0 { call.applyTrashRule(minimumAge: minimumAge) }
    let keptSeconds = self.trashRetentionSeconds
    if keptSeconds > 0 { call.requestTrashingWithoutRule(for: keptSeconds) }
    return try await call.performRouted(by: self, timeout: timeout, attempt)
  }

  /// How often the client tries to find one cluster for both names. After a redirect through a symbolic link, it
  /// resolves both paths and tries again.
  private static var routingAttemptsMax: Int { 8 }

  /// An operation on two names goes to the processes of the nearest directory above both. If these neither serve both
  /// names nor redirect to a cluster that does, the names belong to different generations.
  fileprivate func performRouted<Result>(
    _ call: some TwoNameCall, timeout: Duration?, _ attempt: FileRequest.Attempt<Result>
  ) async throws -> Result {
    let deadline = timeout.map { AwakeInstant.now + $0 }
    let (first, second) = call.routingPaths
    let named = try PathPair(first, second)
    var pair = named
    for _ in 0..<Self.routingAttemptsMax {
      let present = pair
      var moved = call
      if present != named { moved.updatePaths(to: present) }
      let request = FileRequest(call: moved)
      var search = RouteSearch(present.commonAncestor)
      let remaining = deadline.map { $0 - AwakeInstant.now }
      do {
        return try await self.performRouted(&search, timeout: remaining, isMutation: true) { now in
          do {
            return try await attempt(request, &now)
          } catch let error as BlocktreeError {
            try present.checkRedirect(error, by: now.cluster.home)
            throw error
          }
        }
      } catch is PathPair.SymbolicLinkRedirect {
        // One of the paths leads through a symbolic link to another cluster. The error does not say which one.
        pair = PathPair(
          try await self.pathAfterRedirects(present.first, deadline),
          try await self.pathAfterRedirects(present.second, deadline))
        guard pair != present else { break }
      }
    }
    throw BlocktreeError.crossGeneration(first, second)
  }

  /// The path after following symbolic links in its parent directories that lead to another cluster. Does not follow
  /// the last name.
  private func pathAfterRedirects(_ path: TreePath, _ deadline: AwakeInstant?) async throws -> TreePath {
    guard let parent = path.parent, let name = path.last else { return path }
    var search = RouteSearch(parent, isConfined: true)
    do {
      _ = try await self.performRouted(
        &search, timeout: deadline.map { $0 - AwakeInstant.now }, isMutation: false
      ) { now in
        let path = now.path
        return try await now.call { connection, options in
          try await connection.filesystem.list(
            .with {
              $0.path = path
              $0.pageSize = 1
            }, options: options)
        }
      }
    } catch let error as BlocktreeError where error.reason == .permissionDenied || error.reason == .notFound {
      // Ignore this error: the file may be hidden from the caller, but the search has already followed the links.
    }
    guard let resolved = try? search.path.appending(name) else { return path }
    return resolved
  }
}

/// The two paths of an operation.
package struct PathPair: Hashable, Sendable {
  package let first: TreePath
  package let second: TreePath

  package init(_ first: TreePath, _ second: TreePath) {
    self.first = first
    self.second = second
  }

  init(_ first: String, _ second: String) throws(BlocktreeError) {
    guard let one = try? TreePath(parsing: first), let other = try? TreePath(parsing: second) else {
      throw .invalidPath("malformed", path: first)
    }
    self.init(one, other)
  }

  /// The nearest directory above both paths.
  package var commonAncestor: TreePath {
    let others = Set(self.second.ancestors)
    return self.first.ancestors.last { others.contains($0) } ?? .root
  }

  /// Thrown when a symbolic link must be followed to find the clusters of the names.
  package struct SymbolicLinkRedirect: Error {}

  /// Checks an error for a redirect to a cluster that cannot serve both names. Ignores all other errors.
  ///
  /// - Parameter directory: the directory of the processes that sent the redirect.
  /// - Throws: ``SymbolicLinkRedirect`` if symbolic links must be followed first; ``BlocktreeError`` if the operation
  ///   is impossible.
  package func checkRedirect(_ error: BlocktreeError, by directory: TreePath) throws {
    guard let redirection = try Redirection(error) else { return }
    // One of the two paths leads through a symbolic link, but the redirect does not say which one. So the caller must
    // resolve both.
    if let path = redirection.resolvedPath {
      guard directory.isSameOrAncestor(of: path) else {
        throw BlocktreeError.leadsOut(of: directory, to: path, from: self.first)
      }
      throw SymbolicLinkRedirect()
    }
    let leadsUp = redirection.directory.isAncestor(of: directory)
    guard leadsUp || redirection.directory.isSameOrAncestor(of: self.commonAncestor) else {
      throw BlocktreeError.crossGeneration("\(self.first)", "\(self.second)")
    }
  }
}

extension BlocktreeError {
  static func crossGeneration(_ first: String, _ second: String) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .crossGeneration,
      message: "The two places belong to different clusters; copy instead.",
      metadata: ["from": first, "to": second])
  }
}
