// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Routes
internal import SwiftProtobuf
internal import Support
internal import Transport
internal import Trust

/// The processes to search for.
public enum FindKind: Hashable, Sendable {
  /// All processes whose credentials are directly in the scope.
  case contained
  /// The processes of the closest directory at or above the scope that has any.
  case nearest
}

/// A process that was found.
public struct FoundProcess: Hashable, Sendable {
  /// The path of its credential.
  public var path: String
  /// The services that its credential names. ``Client/hosts(of:in:)`` lists those of attached programs.
  public var services: [String]
  /// The addresses that it has published, as `host:port`.
  public var addresses: [String]

  /// Whether this is a program with its own credential, which hosts services through a process. It has no address, and
  /// may not always run.
  package var isProgram: Bool {
    self.addresses.isEmpty && !self.services.contains { $0 == "sector" || $0 == "filesystem" }
  }

  /// Whether this is a node without keys, whose machine may be untrusted. False if its services are unknown.
  var isStorageOnly: Bool { self.services.contains("sector") && !self.services.contains("filesystem") }

  /// Whether messages and calls to exposed servers may go to this process. True for a node with unknown services.
  var carriesMessages: Bool { !self.isProgram && !self.isStorageOnly }
}

/// The processes of one directory.
public struct FoundProcesses: Hashable, Sendable {
  /// Nil if there are no processes.
  public var directory: String?
  public var processes: [FoundProcess]
  /// How long this may be cached.
  public var lifetime: Duration
  /// Whether this may be outdated, because the answering process could not confirm it with the directory's own cluster.
  public var isStale: Bool

  /// Throws if the directory has nodes, but all of them are storage-only, so that no service can be hosted there.
  func requireNodeWithKeys() throws(BlocktreeError) {
    guard self.processes.contains(where: \.isStorageOnly), !self.processes.contains(where: \.carriesMessages) else {
      return
    }
    throw BlocktreeError(
      code: .notFound, reason: .noSuchService,
      message: "the directory has only storage-only nodes, which carry no messages; add a gateway",
      metadata: ["scope": self.directory ?? "", "cause": "keys"])
  }
}

/// A step of a search.
public struct FindStep: Hashable, Sendable {
  public enum Event: Hashable, Sendable {
    /// The processes of the directory are asked: either through a cached route, or after a redirect.
    case asking(isKnown: Bool)
    /// The processes redirect to those of the directory `to`. The redirect may be cached for `lifetime`.
    case redirected(to: String, processCount: Int, lifetime: Duration)
    /// None of the processes could be reached.
    case unreachable(String)
    /// The processes have answered.
    case answered
    /// The result of an earlier search is still cached for this time: no process is asked.
    case remembered(lifetime: Duration)
    /// The processes found none, so the result from a directory further up is used.
    case fallback(to: String)
  }

  public var directory: String
  /// The process that answered.
  public var process: String?
  public var event: Event

  public init(directory: String, process: String?, event: Event) {
    self.directory = directory
    self.process = process
    self.event = event
  }
}

/// The result of a search and its steps.
public struct FindResult: Hashable, Sendable {
  public var found: FoundProcesses
  public var steps: [FindStep]
}

/// A route that a process has cached.
public struct KnownRoute: Hashable, Sendable {
  /// The directory that the route is for.
  public var scope: String
  public var service: String
  /// Empty if the service is known to have no process there.
  public var processes: [FoundProcess]
  /// How long the route stays cached.
  public var lifetime: Duration
}

/// All nodes of a cluster have answered a query with `NOT_SERVING`.
struct DeclinedQuery: Error {
  let cluster: ClusterCaller
}

extension Client {
  /// Finds the processes that host a service.
  ///
  /// Results are cached for as long as the answer allows: up to 30 seconds, and up to 2 seconds for empty results. An
  /// entry is dropped if this client cannot reach one of its processes. Concurrent equal searches share one call.
  ///
  /// - Parameters:
  ///   - service: its name; nil for any service.
  ///   - scope: the path of a file or directory.
  ///   - refresh: whether to ignore cached results, for example because the processes found before do not serve.
  public func find(
    _ kind: FindKind, service: String?, scope: String, refresh: Bool = false
  ) async throws -> FindResult {
    let path = try self.treePath(scope)
    guard let parsed = try? TreePath(parsing: path) else { throw BlocktreeError.invalidPath("malformed", path: scope) }
    let named = service.flatMap { try? Service($0) }
    // Do not cache searches for invalid names. The process decides how to answer them.
    guard service == nil || named != nil else { return try await self.ask(kind, service, path, parsed).result }
    let query = FindQuery(kind: kind == .contained ? .contained : .nearest, service: named, scope: parsed)
    return try await self.core.shared.processSearchCache.findProcesses(query, timeout: self.timeout, refresh: refresh) {
      try await self.ask(kind, service, path, parsed)
    }
  }

  /// Searches without the cache, and returns the answer with all fields that the node has sent.
  func findMessage(_ kind: FindKind, service: String?, scope: TreePath) async throws -> Blocktree_V1_FoundProcesses {
    var messages: [String: Blocktree_V1_FoundProcesses] = [:]
    let found: FoundProcesses = try await self.ask(kind, service, "\(scope)", scope) { message in
      if !message.processes.isEmpty { messages[message.directory] = message }
    }.result.found
    var message: Blocktree_V1_FoundProcesses = found.directory.flatMap { messages[$0] } ?? .init()
    (message.directory, message.isStale) = (found.directory ?? "", found.isStale)
    message.lifetimeMs = UInt32(clamping: found.lifetime.wholeMilliseconds)
    return message
  }

  /// Searches without the cache, and without waiting for nodes that answer `NOT_SERVING`.
  ///
  /// - Throws: ``DeclinedQuery`` if all nodes of a cluster answer that.
  func findUnlessDeclined(_ kind: FindKind, service: String?, scope: TreePath) async throws -> FindResult {
    try await self.ask(kind, service, "\(scope)", scope, endsIfNotServing: true).result
  }

  private func ask(
    _ kind: FindKind, _ service: String?, _ path: String, _ parsed: TreePath, endsIfNotServing: Bool = false,
    received: @escaping (Blocktree_V1_FoundProcesses) -> Void = { _ in }
  ) async throws -> ProcessSearchCache.Answer {
    var query = Query(kind: kind, service: service, path: path, endsIfNotServing: endsIfNotServing, received: received)
    var search = RouteSearch(parsed)
    var found = try await self.ask(&query, &search)
    // A cached route has skipped the directories above, which may know the nearest processes: search again without it.
    if kind == .nearest, found.processes.isEmpty, query.nearestAbove == nil, let first = query.first, !first.isRoot {
      search = RouteSearch(parsed, avoiding: [first])
      found = try await self.ask(&query, &search)
    }
    var steps = query.steps
    var lifetime = query.emptyResultLifetime
    if kind == .nearest, found.processes.isEmpty, let nearest = query.nearestAbove, let directory = nearest.directory {
      steps.append(FindStep(directory: query.asked, process: nil, event: .fallback(to: directory)))
      found = nearest.following(found)
    } else if found.processes.isEmpty, let nearest = query.nearestAbove {
      lifetime = min(nearest.lifetime, lifetime ?? nearest.lifetime)
    }
    // The search began below the root's cluster. Programs may host the service further up.
    if kind == .nearest, found.processes.isEmpty, let service, !Service.all.contains(where: { $0.name == service }),
      let above = query.top?.parent
    {
      do {
        let result = try await self.ask(kind, service, above.description, above, received: received).result
        let joined = FindResult(found: result.found.following(found), steps: steps + result.steps)
        return ProcessSearchCache.Answer(result: joined, learned: nil)
      } catch let error as BlocktreeError {
        if error.code != .permissionDenied { found.isStale = true }
      }
    }
    if let directory = found.directory.flatMap({ try? TreePath(parsing: $0) }) {
      let isInScope = kind == .contained ? directory == parsed : directory.isSameOrAncestor(of: parsed)
      guard isInScope else { throw BlocktreeError.malformedAnswer("directory") }
    }
    self.core.shared.news.learn(found)
    var learned: (MatchingProcesses, top: TreePath)?
    if query.allAnswersCameFromScopeOrAbove, let top = query.top {
      learned = MatchingProcesses(found, within: lifetime).map { ($0, top) }
    }
    return ProcessSearchCache.Answer(result: FindResult(found: found, steps: steps), learned: learned)
  }

  /// A search and its state.
  private struct Query {
    let kind: FindKind
    let service: String?
    let path: String
    let endsIfNotServing: Bool
    /// Takes each credible answer.
    let received: (Blocktree_V1_FoundProcesses) -> Void
    var steps: [FindStep] = []
    /// The directory whose processes are being asked.
    var asked = ""
    /// The first directory whose processes were asked.
    var first: TreePath?
    /// The nearest processes named by a directory on the way, used if no deeper directory has any.
    var nearestAbove: FoundProcesses?
    /// The highest directory whose processes have answered.
    var top: TreePath?
    /// Whether all answers came from directories at or above the scope. Other results are not cached.
    var allAnswersCameFromScopeOrAbove = true
    /// How long an empty result may be cached.
    var emptyResultLifetime: Duration?

    mutating func answered(by directory: TreePath, at scope: TreePath) {
      guard directory.isSameOrAncestor(of: scope) else { return self.allAnswersCameFromScopeOrAbove = false }
      self.top = self.top.map { $0.depth < directory.depth ? $0 : directory } ?? directory
    }

    mutating func note(_ event: RouteEvent) {
      if case .asking(let directory, _) = event {
        self.asked = "\(directory)"
        if self.first == nil { self.first = directory }
      }
      self.steps.append(FindStep(event, at: self.asked))
    }
  }

  private func ask(_ query: inout Query, _ search: inout RouteSearch) async throws -> FoundProcesses {
    let request = Blocktree_V1_FindRequest.with {
      $0.scope = query.path
      $0.service = query.service ?? ""
      $0.kind = query.kind == .contained ? .contained : .nearest
    }
    let scope = search.original
    // For a message, storage-only nodes are as good as unreachable: the cluster above may name a gateway.
    let needsKeys: Bool = query.kind == .nearest && query.service == nil
    return try await self.core.performRouted(
      &search, .queries, timeout: self.timeout, isMutation: false, observe: { query.note($0) }
    ) { attempt in
      attempt.clusterCallState.endsIfNotServing = query.endsIfNotServing
      let response: Blocktree_V1_FindResponse
      do {
        response = try await attempt.call { connection, options in
          // A node knows its own directory, and those above.
          if !scope.isSameOrAncestor(of: connection.peer.directory) {
            try await connection.requireInDirectory(scope, self.core.shared.trust, options)
            try await self.core.shared.trust.require(.confidential([scope]), at: connection)
          }
          do { return try await connection.discovery.find(request, options: options) } catch {
            // A storage-only node cannot check permissions, so waiting for it does not help.
            if needsKeys, try BlocktreeError(thrown: error).reason == .notServing {
              try await self.core.shared.trust.require(.confidential([]), at: connection)
            }
            throw error
          }
        }
      } catch let error as BlocktreeError
        where query.endsIfNotServing && (error.reason == .notServing || error.isKeylessNode)
        && !attempt.clusterCallState.isUnreachable
      {
        throw DeclinedQuery(cluster: attempt.cluster)
      } catch let error as BlocktreeError where needsKeys && error.isKeylessNode {
        attempt.clusterCallState.isUnreachable = true
        throw error
      }
      switch response.answer {
      case .found(let answer):
        let found = try FoundProcesses(answer)
        // Ignore processes in directories above that of the answering process, which cannot know them.
        let isCredible = query.kind == .contained || found.isCredible(from: attempt.cluster.home)
        query.answered(by: attempt.cluster.home, at: scope)
        if found.processes.isEmpty || !isCredible {
          query.emptyResultLifetime = min(found.lifetime, query.emptyResultLifetime ?? found.lifetime)
        }
        if isCredible { query.received(answer) }
        return isCredible ? found : found.withoutProcesses
      case .redirect(let redirect):
        if query.kind == .nearest, redirect.hasNearestAbove {
          let nearest = try FoundProcesses(redirect.nearestAbove)
          if nearest.isCredible(from: attempt.cluster.home) {
            query.received(redirect.nearestAbove)
            // A cluster without such processes does not hide those of a cluster further up.
            if !nearest.processes.isEmpty || query.nearestAbove?.directory == nil { query.nearestAbove = nearest }
            query.answered(by: attempt.cluster.home, at: scope)
          }
        }
        throw RedirectedAnswer(redirection: try Redirection(redirect))
      case nil: throw BlocktreeError.malformedAnswer("answer")
      }
    }
  }

  /// The routes that the answering process has cached. Only for operators of that process.
  ///
  /// - Parameter count: the maximum number of routes to return, up to 1,000.
  public func knownRoutes(_ count: Int = 1000) async throws -> (routes: [KnownRoute], total: UInt64) {
    let response = try await self.core.callDefaultCluster(timeout: self.timeout) { connection, options in
      try await connection.discovery.listRoutes(.with { $0.count = UInt32(clamping: count) }, options: options)
    }
    guard response.routes.count <= 1000 else { throw BlocktreeError.malformedAnswer("routes") }
    let routes = try response.routes.map { (route) throws(BlocktreeError) in
      KnownRoute(
        scope: route.scope, service: route.service, processes: try FoundProcess.all(route.processes),
        lifetime: .milliseconds(Int64(route.lifetimeMs)))
    }
    return (routes, response.total)
  }

  /// Reads the credential file at a path from the cluster that stores it, in the encoding of the Trust module; nil if
  /// the file does not exist.
  ///
  /// - Parameter levels: how far above the path to begin asking.
  package func readCredential(_ path: String, levels: Int = 0) async throws -> [UInt8]? {
    let credential: [UInt8] = Array(try await self.credentialAnswer(at: path, levels: levels).credential)
    return credential.isEmpty ? nil : credential
  }

  /// Whether a path is known to have no credential. Unlike `stat`, this works in directories that the caller only
  /// passes.
  package func lacksCredential(at path: String) async -> Bool {
    (try? await self.credentialAnswer(at: path))?.credential.isEmpty == true
  }

  func credentialAnswer(at path: String, levels: Int = 0) async throws -> Blocktree_V1_CredentialAnswer {
    let path = try self.treePath(path)
    guard let parsed = try? TreePath(parsing: path) else { throw BlocktreeError.invalidPath("malformed", path: path) }
    var search = RouteSearch(parsed, levels: levels)
    return try await self.core.performRouted(&search, .queries, timeout: self.timeout, isMutation: false) { attempt in
      let response = try await attempt.call { connection, options in
        try await connection.discovery.readCredential(.with { $0.path = path }, options: options)
      }
      switch response.answer {
      case .credential(let answer): return answer
      case .redirect(let redirect): throw RedirectedAnswer(redirection: try Redirection(redirect))
      case nil: throw BlocktreeError.malformedAnswer("answer")
      }
    }
  }
}

extension NodeConnection {
  var discovery: some Blocktree_V1_DiscoveryService.ClientProtocol {
    Blocktree_V1_DiscoveryService.Client(wrapping: self.client)
  }
}

extension FindStep {
  fileprivate init(_ event: RouteEvent, at directory: String) {
    switch event {
    case .asking(let directory, let isKnown):
      self.init(directory: "\(directory)", process: nil, event: .asking(isKnown: isKnown))
    case .redirected(let redirection, let process):
      self.init(
        directory: directory, process: process?.description,
        event: .redirected(
          to: "\(redirection.directory)", processCount: redirection.processes.count, lifetime: redirection.lifetime))
    case .unreachable(let error):
      self.init(directory: directory, process: nil, event: .unreachable(error.message))
    case .answered(let process):
      self.init(directory: directory, process: process?.description, event: .answered)
    }
  }
}

// MARK: Schema

extension FoundProcess {
  private static var countMax: Int { 256 }
  private static var serviceCountMax: Int { 64 }
  private static var addressCountMax: Int { 16 }

  fileprivate init(_ message: Blocktree_V1_FoundProcess) throws(BlocktreeError) {
    guard (try? TreePath(parsing: message.path)) != nil else { throw .malformedAnswer("path") }
    guard message.services.count <= Self.serviceCountMax, message.addresses.count <= Self.addressCountMax else {
      throw .malformedAnswer("processes")
    }
    self.init(path: message.path, services: message.services, addresses: message.addresses)
  }

  fileprivate static func all(_ messages: [Blocktree_V1_FoundProcess]) throws(BlocktreeError) -> [FoundProcess] {
    guard messages.count <= Self.countMax else { throw .malformedAnswer("processes") }
    var processes: [FoundProcess] = []
    for message in messages { processes.append(try FoundProcess(message)) }
    return processes
  }
}

extension FoundProcesses {
  /// Whether processes of this directory can know the result: it concerns their directory, a deeper one, or none.
  fileprivate func isCredible(from answering: TreePath) -> Bool {
    guard let directory = self.directory.flatMap({ try? TreePath(parsing: $0) }) else { return true }
    return answering.isSameOrAncestor(of: directory)
  }

  /// This result as the fallback for an empty one from further down, which may have missed nearer processes.
  fileprivate func following(_ empty: FoundProcesses) -> FoundProcesses {
    var result = self
    result.isStale = self.isStale || empty.isStale
    return result
  }

  /// This result without any processes.
  fileprivate var withoutProcesses: FoundProcesses {
    FoundProcesses(directory: nil, processes: [], lifetime: self.lifetime, isStale: self.isStale)
  }

  fileprivate init(_ message: Blocktree_V1_FoundProcesses) throws(BlocktreeError) {
    let processes = try FoundProcess.all(message.processes)
    if !processes.isEmpty {
      guard let directory = try? TreePath(parsing: message.directory),
        processes.allSatisfy({ (try? TreePath(parsing: $0.path))?.parent == directory })
      else { throw .malformedAnswer("directory") }
    }
    self.init(
      directory: processes.isEmpty ? nil : message.directory, processes: processes,
      lifetime: .milliseconds(Int64(message.lifetimeMs)), isStale: message.isStale)
  }
}

extension Redirection {
  init(_ message: Blocktree_V1_Redirect) throws(BlocktreeError) {
    guard let directory = try? TreePath(parsing: message.directory) else { throw .malformedAnswer("directory") }
    guard message.processes.count <= Self.processCountMax else { throw .malformedAnswer("processes") }
    var processes: [KnownProcess] = []
    for process in message.processes {
      guard let path = try? TreePath(parsing: process.path), path.parent == directory,
        process.addresses.count <= NetworkAddress.countMax
      else { throw .malformedAnswer("processes") }
      var addresses: [NetworkAddress] = []
      for text in process.addresses {
        guard let address = try? NetworkAddress(parsing: text) else { throw .malformedAnswer("addresses") }
        addresses.append(address)
      }
      processes.append(KnownProcess(path: path, addresses: addresses))
    }
    self.init(directory: directory, processes: processes, lifetime: .milliseconds(Int64(message.lifetimeMs)))
  }
}
