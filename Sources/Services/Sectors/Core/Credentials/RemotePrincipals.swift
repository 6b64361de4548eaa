// SPDX-License-Identifier: Apache-2.0

private import Support
package import Trust

/// Remembers principals of other clusters for a limited time after their own cluster has confirmed them. It sends no
/// requests itself.
package final class RemotePrincipals: Sendable {
  /// A principal as its own cluster describes it.
  package struct RemotePrincipal: Hashable, Sendable {
    package let path: TreePath
    /// The id of the signing key in its credential file.
    package let keyID: Digest32
    package let kind: VerifiedCredential.PrincipalKind
    /// The services that its credential names.
    package let services: [Service]
    package let device: DeviceClaim?

    package init(
      path: TreePath, keyID: Digest32, kind: VerifiedCredential.PrincipalKind, services: [Service],
      device: DeviceClaim? = nil
    ) {
      self.path = path
      self.keyID = keyID
      self.kind = kind
      self.services = services
      self.device = device
    }

    /// Whether it is a process that may host this service.
    package func hosts(_ service: Service) -> Bool { self.kind == .process && self.services.contains(service) }
  }

  private struct ConfirmedPrincipal {
    let remotePrincipal: RemotePrincipal
    let expiresAt: ContinuousClock.Instant
  }

  private struct State {
    var remotePrincipals: [TreePath: ConfirmedPrincipal] = [:]
    /// The number of remote principals below each top-level directory.
    var countsByTopDirectory: [TreePath: Int] = [:]

    mutating func set(_ path: TreePath, _ confirmed: ConfirmedPrincipal?) {
      let old = self.remotePrincipals[path]
      self.remotePrincipals[path] = confirmed
      guard (old == nil) != (confirmed == nil), let part = path.prefix(depth: 1), part != path else { return }
      let count = self.countsByTopDirectory[part, default: 0] + (confirmed == nil ? -1 : 1)
      self.countsByTopDirectory[part] = count > 0 ? count : nil
    }
  }

  /// The most remote principals remembered. Those below one top-level directory use at most half of this. When the
  /// limit is reached, the remote principal that would expire first is dropped, from the directory that has most.
  package static let countMax = 4_096

  private let state = Mutex(State())
  private let now: @Sendable () -> ContinuousClock.Instant

  package init(now: @escaping @Sendable () -> ContinuousClock.Instant = { .now }) { self.now = now }

  /// Remembers a remote principal for this long, replacing the previous entry for its path.
  package func confirm(_ remotePrincipal: RemotePrincipal, for lifetime: Duration) {
    let now = self.now()
    self.state.withLock { state in
      if state.remotePrincipals[remotePrincipal.path] == nil { Self.makeRoom(for: remotePrincipal.path, now, &state) }
      state.set(remotePrincipal.path, ConfirmedPrincipal(remotePrincipal: remotePrincipal, expiresAt: now + lifetime))
    }
  }

  /// Removes a remote principal that its cluster no longer confirms.
  package func forget(_ path: TreePath) { self.state.withLock { $0.set(path, nil) } }

  private static func makeRoom(for path: TreePath, _ now: ContinuousClock.Instant, _ state: inout State) {
    let part = path.prefix(depth: 1)
    func isTopDirectoryFull() -> Bool {
      part.map { state.countsByTopDirectory[$0, default: 0] >= Self.countMax / 2 } ?? false
    }
    guard isTopDirectoryFull() || state.remotePrincipals.count >= Self.countMax else { return }
    for (path, known) in state.remotePrincipals where known.expiresAt <= now { state.set(path, nil) }
    guard isTopDirectoryFull() || state.remotePrincipals.count >= Self.countMax else { return }
    // If one top-level directory uses half of the limit, drop one of its remote principals. Otherwise the whole limit
    // is reached, so drop one from the directory that has most. The root counts as one of these directories, with the
    // remote principals directly in it.
    let largest = isTopDirectoryFull() ? part : self.largestTopDirectoryOrRoot(state)
    let candidates = state.remotePrincipals.filter { (path, _) in self.enclosingTopDirectory(of: path) == largest }
    if let first = candidates.min(by: { $0.value.expiresAt < $1.value.expiresAt })?.key { state.set(first, nil) }
  }

  /// The top-level directory above a path; nil for paths directly in the root.
  private static func enclosingTopDirectory(of path: TreePath) -> TreePath? {
    path.prefix(depth: 1).flatMap { $0 == path ? nil : $0 }
  }

  private static func largestTopDirectoryOrRoot(_ state: State) -> TreePath? {
    let inRoot = state.remotePrincipals.count - state.countsByTopDirectory.values.reduce(0, +)
    let largest = state.countsByTopDirectory.max { ($0.value, $1.key) < ($1.value, $0.key) }
    return largest.flatMap { $0.value > inRoot ? $0.key : nil }
  }

  /// The remote principal confirmed at a path now.
  package func remotePrincipal(at path: TreePath) -> RemotePrincipal? {
    guard let known = self.state.withLock({ $0.remotePrincipals[path] }), known.expiresAt > self.now() else {
      return nil
    }
    return known.remotePrincipal
  }

  /// The remote principal with this credential, key and kind; nil if it is not confirmed now.
  package func remotePrincipal(_ credential: VerifiedCredential) -> RemotePrincipal? {
    guard let remotePrincipal = self.remotePrincipal(at: credential.path), remotePrincipal.keyID == credential.keyID,
      remotePrincipal.kind == credential.kind, credential.actsAs(remotePrincipal.device)
    else { return nil }
    return remotePrincipal
  }
}
