// SPDX-License-Identifier: Apache-2.0

import Discovery
import Inodes
import Routes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Trust

@testable import Filesystem

/// A domain with two clusters, the root's and that of `/site`. Each has a real store, a filesystem service and a
/// discovery service. They ask each other by function calls.
final class TwoClusters: Sendable {
  /// One of the two clusters.
  struct Side {
    let process: VerifiedCredential
    let group: SectorCluster
    let filesystem: FilesystemParts
    let routes: ProcessFinder
    let answers: DiscoveryResponder
  }

  let domain: InProcessDomain
  let root: Side
  let site: Side
  let calls: TestCalls
  /// The clusters that the site's filesystem service can reach.
  let siteVolumes: InProcessVolumes
  /// The principals by path. A test can replace one without changing the stored credential.
  private let principals: Mutex<[TreePath: TestPrincipal]>
  /// The published addresses of the two processes. No other test uses these hosts.
  let rootAddress: NetworkAddress
  let siteAddress: NetworkAddress

  static let owner = path("/owner")

  static func with(_ body: (TwoClusters) async throws -> Void) async throws {
    let network = "127.\(UInt8.random(in: 1...254)).\(UInt8.random(in: 1...254))"
    let rootAddress = try NetworkAddress(host: "\(network).1", port: 7_431)
    let siteAddress = try NetworkAddress(host: "\(network).2", port: 7_431)
    try await InProcessDomain.with(addresses: [rootAddress]) { domain in
      try await domain.withGroup { try await Self.with(domain, $0, rootAddress, siteAddress, body) }
    }
  }

  private static func with(
    _ domain: InProcessDomain, _ root: SectorCluster, _ rootAddress: NetworkAddress, _ siteAddress: NetworkAddress,
    _ body: (TwoClusters) async throws -> Void
  ) async throws {
    let (node, sitePath) = (domain.process, path("/site"))
    let nas = try domain.principal(
      .process, "/site/nas1", services: [.sector, .filesystem], addresses: [siteAddress])
    let eve = try domain.principal(.user, "/site/old/eve")
    let volumes = (root: InProcessVolumes(), site: InProcessVolumes())
    let rootFilesystem = try await FilesystemParts(
      sectors: root, identity: node.credential, keys: node.keys, pool: domain.pool, volumes: volumes.root,
      now: presentTime)
    let request = OperationContext(caller: InProcessDomain.owner)
    // Contents that exist before the delegation stay in the root cluster.
    for directory in [sitePath, path("/site/old")] {
      _ = try await rootFilesystem.creations.makeDirectory(
        directory, mode: Mode(truncating: 0o755), parents: false, request)
    }
    _ = try await rootFilesystem.credentials.addCredential(
      eve.file.bytes, request, refusesFormerPath: false, mustBeNew: false)
    let admission = try await rootFilesystem.credentials.addCredential(
      nas.file.bytes, request, refusesFormerPath: false, mustBeNew: false)
    let place = try await rootFilesystem.core.resolvedPath(of: sitePath, for: InProcessDomain.owner, follow: false)
    guard let key = place.found?.state.key else { throw FilesystemError.noKey(admission.credentialDirectory) }
    try await domain.withCluster(serving: sitePath, by: nas, admission, below: root) { site in
      volumes.root.set(site.generation, site)
      volumes.site.set(.root, root)
      let siteFilesystem = try await FilesystemParts(
        sectors: site, identity: nas.credential, keys: nas.keys, pool: domain.pool,
        home: FilesystemHome(
          path: sitePath, fileID: admission.credentialDirectory, key: key,
          ancestors: [FilesystemHome.Cluster(generation: .root, path: .root, fileID: .rootDirectory)]),
        volumes: volumes.site, now: presentTime)
      let calls = TestCalls()
      let parent = Redirect(
        directory: .root, processes: [KnownProcess(path: node.path, addresses: [rootAddress])],
        lifetime: .seconds(30))
      let tree = TwoClusters(
        domain, root: calls.side(node.credential, root, rootFilesystem, parent: nil),
        site: calls.side(nas.credential, site, siteFilesystem, parent: parent), calls, volumes.site,
        [node, nas, domain.person, eve], rootAddress, siteAddress)
      try await tree.running { try await body(tree) }
    }
  }

  private init(
    _ domain: InProcessDomain, root: Side, site: Side, _ calls: TestCalls, _ siteVolumes: InProcessVolumes,
    _ principals: [TestPrincipal], _ rootAddress: NetworkAddress, _ siteAddress: NetworkAddress
  ) {
    (self.domain, self.root, self.site, self.calls) = (domain, root, site, calls)
    (self.siteVolumes, self.rootAddress, self.siteAddress) = (siteVolumes, rootAddress, siteAddress)
    self.principals = Mutex(Dictionary(uniqueKeysWithValues: principals.map { ($0.path, $0) }))
  }

  private func running(_ body: () async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for side in [self.root, self.site] { group.addTask { await side.routes.run() } }
      defer { group.cancelAll() }
      try await body()
    }
  }

  // MARK: Contents of the tree

  private var asOwner: OperationContext { OperationContext(caller: InProcessDomain.owner) }

  private func filesystem(for place: TreePath) -> FilesystemParts {
    path("/site").isAncestor(of: place) ? self.site.filesystem : self.root.filesystem
  }

  func makeDirectory(_ text: String, mode: UInt32 = 0o755) async throws {
    let path = path(text)
    _ = try await self.filesystem(for: path).creations.makeDirectory(
      path, mode: Mode(truncating: mode), parents: false, self.asOwner)
  }

  func put(_ text: String, mode: UInt32 = 0o644) async throws {
    let path = path(text)
    var upload = try await self.filesystem(for: path).uploads.beginUpload(
      path, mode: Mode(truncating: mode), mustBeNew: true, self.asOwner)
    try await upload.append([1, 2, 3])
    _ = try await upload.finish(modified: nil)
  }

  /// Sets the mode of a directory of the root cluster, by default so that only its owner has access.
  func close(_ text: String, mode: UInt32 = 0o700) async throws {
    var change = AttributeChange()
    change.mode = Mode(truncating: mode)
    _ = try await self.root.filesystem.attributes.setAttributes(path(text), follow: false, change, self.asOwner)
  }

  /// Adds a credential to the tree and returns its caller. The directory must permit the process to write.
  @discardableResult
  func add(_ kind: VerifiedCredential.PrincipalKind, _ text: String, _ services: [Service] = []) async throws -> Caller
  {
    let principal = try self.domain.principal(kind, text, services: services)
    // The root cluster stores the credentials directly in the site's directory.
    let filesystem =
      principal.path.parent == path("/site") ? self.root.filesystem : self.filesystem(for: principal.path)
    _ = try await filesystem.credentials.addCredential(
      principal.file.bytes, self.asOwner, refusesFormerPath: false, mustBeNew: false)
    self.note(principal)
    return .credential(principal.credential)
  }

  /// Makes calls from this path use the given principal instead of the one in the tree.
  func note(_ principal: TestPrincipal) { self.principals.withLock { $0[principal.path] = principal } }

  func principal(_ text: String) throws -> TestPrincipal {
    guard let principal = self.principals.withLock({ $0[path(text)] }) else { throw FilesystemError.notFound }
    return principal
  }

  func caller(_ text: String) throws -> Caller { .credential(try self.principal(text).credential) }
}

/// Calls the other cluster's discovery service directly, and counts the calls.
final class TestCalls: Sendable {
  private struct State {
    var answers: [TreePath: DiscoveryResponder] = [:]
    var counts: [TreePath: Int] = [:]
    var unreachable: Set<TreePath> = []
    var isHolding = false
    var held: [CheckedContinuation<Void, Never>] = []
  }

  private let state = Mutex(State())

  /// Number of calls to a process.
  func count(_ text: String) -> Int { self.state.withLock { $0.counts[path(text)] ?? 0 } }

  func set(_ text: String, isReachable: Bool) {
    self.state.withLock { state in
      if isReachable {
        state.unreachable.remove(path(text))
      } else {
        state.unreachable.insert(path(text))
      }
    }
  }

  /// Holds all further calls until `letGo`.
  func hold() { self.state.withLock { $0.isHolding = true } }

  func letGo() {
    let held = self.state.withLock { state in
      state.isHolding = false
      defer { state.held = [] }
      return state.held
    }
    for continuation in held { continuation.resume() }
  }

  fileprivate func side(
    _ process: VerifiedCredential, _ group: SectorCluster, _ filesystem: FilesystemParts, parent: Redirect?
  ) -> TwoClusters.Side {
    let routes = ProcessFinder(
      cluster: MemberCluster(group), caller: Caller(calls: self, credential: process), parent: { parent },
      now: { RouteTime(nanoseconds: presentTime()) })
    let answers = DiscoveryResponder(cluster: MemberCluster(group), filesystem: filesystem, routes: routes)
    self.state.withLock { $0.answers[process.path] = answers }
    return TwoClusters.Side(
      process: process, group: group, filesystem: filesystem, routes: routes, answers: answers)
  }

  fileprivate func answers(of process: KnownProcess) async throws -> DiscoveryResponder {
    await withCheckedContinuation { continuation in
      let isHeld = self.state.withLock { state in
        state.counts[process.path, default: 0] += 1
        if state.isHolding { state.held.append(continuation) }
        return state.isHolding
      }
      if !isHeld { continuation.resume() }
    }
    return try self.state.withLock { state in
      guard !state.unreachable.contains(process.path), let answers = state.answers[process.path] else {
        throw UnreachableProcess(path: process.path, reason: "not in this test")
      }
      return answers
    }
  }

  private struct Caller: DiscoveryClient {
    let calls: TestCalls
    let credential: VerifiedCredential

    func find(_ query: FindQuery, at process: KnownProcess) async throws -> FindAnswer {
      try await self.calls.answers(of: process).find(query, by: .credential(self.credential))
    }

    func readCredential(_ path: TreePath, at process: KnownProcess) async throws -> CredentialAnswer {
      try await self.calls.answers(of: process).readCredential(path, by: .credential(self.credential))
    }
  }
}
