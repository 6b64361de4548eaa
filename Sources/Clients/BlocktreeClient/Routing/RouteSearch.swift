// SPDX-License-Identifier: Apache-2.0

package import Routes
package import Transport
package import Trust

/// Decides which clusters an operation is sent to, until it finds the one that serves it. Does no I/O.
///
/// The search starts at the deepest known directory at or above the path. Its processes serve the operation, or
/// redirect it: down to a deeper directory, or up if the path is not theirs. If a cluster cannot be reached, the
/// clusters above are asked again, because they may know other processes by now.
///
/// Redirects must make progress, as defined by `RedirectDirection`: after a step down, only one step up is allowed, and
/// no cluster may be visited twice for the same path. Any other redirect ends the operation with
/// ``BlocktreeError/Reason/redirected``.
///
/// Unlike a `ProcessSearch`, this also goes up from directories at or above the path, because the path alone does not
/// decide which cluster is responsible: the parent cluster handles changes to a directory with its own processes, and
/// to the credential files in it.
///
/// Reads follow symbolic links everywhere. Changes follow them only within the directory of the processes that report
/// the link. Otherwise those processes could make a caller change any file with the caller's own rights.
package struct RouteSearch: Sendable {
  package typealias Instant = RouteTime

  /// The next cluster to ask.
  package struct ClusterToAsk: Hashable, Sendable {
    package let directory: TreePath
    /// Whether to wait for this cluster if it cannot be reached, because there is no other one to ask.
    package let waitsIfUnreachable: Bool

    package init(directory: TreePath, isPatient: Bool) {
      self.directory = directory
      self.waitsIfUnreachable = isPatient
    }
  }

  /// A redirect that was followed.
  package struct Hop: Hashable, Sendable {
    package let from: TreePath
    package let to: TreePath
    /// The new path, if symbolic links have changed it.
    package let path: TreePath?
  }

  /// The path that the caller gave.
  package let original: TreePath
  /// The path to request now, which symbolic links may have changed.
  package private(set) var path: TreePath
  package private(set) var followedRedirects: [Hop] = []
  /// How many levels above the path the search starts.
  private let levelsAbovePath: Int
  /// Whether symbolic links are followed only within the directory of the processes that report them, because this
  /// operation, or one that follows, changes something at the path.
  package private(set) var confinesSymbolicLinksToCluster: Bool
  /// The target of the last redirect.
  private var redirectTarget: TreePath?
  /// The directories whose processes have redirected the current path.
  private var visited: Set<TreePath> = []
  private var hasDescended = false
  private var hasReascended = false
  private var unreachable: Set<TreePath> = []

  /// - Parameters:
  ///   - levels: how far above the path to start: 0 for an operation on the file itself, 1 for a change to its parent
  ///     directory, 2 for a change that the parent directory's own cluster may not make.
  ///   - avoided: directories to ask only if no others are known.
  ///   - isConfined: whether this operation, or one that follows, changes something at the path.
  package init(
    _ path: TreePath, levels: Int = 0, avoiding avoided: Set<TreePath> = [], isConfined: Bool = false
  ) {
    self.original = path
    self.path = path
    self.levelsAbovePath = levels
    self.confinesSymbolicLinksToCluster = isConfined
    self.unreachable = avoided
  }

  /// Restricts symbolic links, because something will be changed at the path.
  package mutating func confineSymbolicLinksToCluster() { self.confinesSymbolicLinksToCluster = true }

  /// Whether the next step follows a redirect.
  package var isRedirected: Bool { self.redirectTarget != nil }

  /// The next cluster to ask; nil if none is known.
  package func next(in routes: ClientRoutes, _ now: Instant) -> ClusterToAsk? {
    if let redirectTarget { return ClusterToAsk(directory: redirectTarget, isPatient: true) }
    var start = self.path
    for _ in 0..<self.levelsAbovePath { start = start.parent ?? .root }
    let known = routes.directories(above: start, now)
    // In the usual case, no cluster was unreachable: ask the one of the deepest known directory.
    if self.unreachable.isEmpty, let first = known.fresh.first {
      return ClusterToAsk(directory: first, isPatient: known.fresh.count + known.expired.count == 1)
    }
    // Ask clusters beside the path before those of expired entries, which may no longer serve it.
    let all = known.fresh + (known.fresh.isEmpty ? routes.profileDirectoriesElsewhere(than: start) : []) + known.expired
    let open = all.filter { !self.unreachable.contains($0) }
    if let first = open.first { return ClusterToAsk(directory: first, isPatient: all.count == 1) }
    return all.first.map { ClusterToAsk(directory: $0, isPatient: true) }
  }

  /// Notes that a cluster could not be reached.
  ///
  /// - Returns: whether there is another cluster to ask.
  package mutating func failed(_ step: ClusterToAsk) -> Bool {
    guard !step.waitsIfUnreachable, self.unreachable.insert(step.directory).inserted else { return false }
    // A cluster further up will be asked, and may redirect down again.
    self.hasDescended = false
    return true
  }

  /// Follows a redirect.
  ///
  /// - Parameter directory: the directory of the processes that sent the redirect.
  package mutating func redirected(_ redirection: Redirection, by directory: TreePath) throws(BlocktreeError) {
    self.followedRedirects.append(Hop(from: directory, to: redirection.directory, path: redirection.resolvedPath))
    guard self.followedRedirects.count <= RedirectDirection.redirectCountMax else { throw self.error("tooMany") }
    if let path = redirection.resolvedPath, path != self.path {
      if self.confinesSymbolicLinksToCluster, !directory.isSameOrAncestor(of: path) {
        throw .leadsOut(of: directory, to: path, from: self.original)
      }
      self.path = path
      self.visited = []
      self.hasDescended = false
      self.hasReascended = false
    }
    self.visited.insert(directory)
    guard !self.visited.contains(redirection.directory) else { throw self.error("loop") }
    switch RedirectDirection(from: directory, to: redirection.directory, towards: self.path) {
    case .upwards?:
      if self.hasDescended {
        guard !self.hasReascended else { throw self.error("upwards") }
        self.hasReascended = true
      }
    case .downwards?: self.hasDescended = true
    case nil: throw self.error("offTheWay")
    }
    self.redirectTarget = redirection.directory
  }

  /// Describes the invalid redirect.
  private func error(_ rule: String) -> BlocktreeError {
    let hop = self.followedRedirects.last
    return BlocktreeError(
      code: .failedPrecondition, reason: .redirected, message: "A redirect between clusters leads nowhere.",
      metadata: [
        "path": "\(self.original)", "hop": "\(self.followedRedirects.count)", "from": hop.map { "\($0.from)" } ?? "",
        "directory": hop.map { "\($0.to)" } ?? "", "rule": rule,
      ])
  }
}

extension BlocktreeError {
  /// A symbolic link leads out of the cluster's directory, and the operation would change something there.
  static func leadsOut(of directory: TreePath, to path: TreePath, from original: TreePath) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .redirected,
      message: "a symbolic link leads out of \(directory), to \(path): name that path itself",
      metadata: ["path": "\(original)", "directory": "\(directory)", "target": "\(path)", "rule": "leadsOut"])
  }
}
