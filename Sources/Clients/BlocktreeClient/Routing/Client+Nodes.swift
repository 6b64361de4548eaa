// SPDX-License-Identifier: Apache-2.0

internal import Transport
internal import Trust

extension Client {
  /// Finds the nodes at which to call a service of a scope.
  ///
  /// `Find` needs permission to read the scope, but a call does not. So after a refusal, this uses the nodes that the
  /// profile or a redirect has named, and leaves the decision to the call.
  func nodes(_ kind: FindKind = .contained, of scope: String, refresh: Bool = false) async throws -> FoundProcesses {
    do { return try await self.find(kind, service: nil, scope: scope, refresh: refresh).found } catch let error
      as BlocktreeError where error.reason == .permissionDenied
    {
      let path: TreePath = try TreePath(parsing: self.treePath(scope))
      // Every principal is redirected for a name below a site.
      if let below = try? path.appending("_") { _ = try? await self.find(.contained, service: nil, scope: "\(below)") }
      let known: [Profile.StartingPoint] = self.core.clusters.flatMap(\.endpoints)
      let homes: [TreePath] = known.compactMap { $0.path?.parent }
        .filter { kind == .contained ? $0 == path : $0.isSameOrAncestor(of: path) }
      guard let home = homes.max(by: { $0.depth < $1.depth }) else { throw error }
      let nodes: [TreePath?: [Profile.StartingPoint]] = Dictionary(
        grouping: known.filter { $0.path?.parent == home }, by: \.path)
      let processes: [FoundProcess] = nodes.compactMap { path, points in
        path.map { FoundProcess(path: "\($0)", services: [], addresses: Set(points.map { "\($0.address)" }).sorted()) }
      }
      return FoundProcesses(directory: "\(home)", processes: processes, lifetime: .zero, isStale: false)
    }
  }
}
