// SPDX-License-Identifier: Apache-2.0

internal import Transport
internal import Trust

/// Exposes a gRPC server at every process of a directory, and follows changes of these processes.
package struct ServerExposure: Sendable {
  package enum Event: Sendable {
    /// Each process has been tried, and these pass calls on. Comes once.
    case ready(processes: [String], of: Int)
    /// A process has begun to pass calls on after `ready`.
    case serving(process: String)
    /// A process does not pass calls on. It is tried again.
    case failed(process: String, BlocktreeError)
    /// The server gets no calls until it recovers.
    case serverDown(reason: String)
    /// The server gets calls only if all others are late, too.
    case serverLate(reason: String)
    /// The server answers in time after `serverLate`.
    case serverRecovered
    /// The processes of the scope cannot be found yet. Comes at most once.
    case domainDown(BlocktreeError)
  }

  private enum Change: Sendable {
    case processes([FoundProcess])
    case searchFailed(BlocktreeError)
    case link(String, ExposureProgress.LinkState)
    case server(ServerCondition)
    case stop
  }

  private typealias Links = [String: (link: ExposureLink, task: Task<Void, any Error>)]

  private static let searchInterval: Duration = .seconds(5)
  /// The pause between searches until one has succeeded.
  private static let firstSearchInterval: Duration = .milliseconds(250)

  /// How long running calls may continue after the request to stop.
  private let gracePeriod: Duration
  private let name: ExposedName
  private let allowed: [String]
  private let backend: ProxyBackend

  /// - Parameters:
  ///   - address: of the server: `host:port` or `unix:PATH`.
  ///   - allowed: the principals that may call, or directories above them; empty for all principals.
  package init(
    _ client: Client, address: String, service: String, scope: String, allowed: [String] = [],
    gracePeriod: Duration = .seconds(5)
  ) throws {
    self.gracePeriod = gracePeriod
    self.name = try ExposedName(service, in: scope, client)
    self.allowed = try allowed.map { try client.treePath($0) }
    guard let parsed = ProxyBackend.Address(parsing: address) else {
      throw BlocktreeError(
        code: .invalidArgument,
        message: "'\(address)' is not the address of a server; use HOST:PORT, or unix:PATH with at most 100 bytes")
    }
    self.backend = ProxyBackend(parsed, on: client.eventLoop)
  }

  /// Passes calls on until `stop` returns, and then lets the running ones finish. Cancellation ends them at once.
  /// Waits for a domain that is down. Call it once.
  ///
  /// - Throws: ``BlocktreeError`` if the caller may not host the service, or the scope has no process that can pass
  ///   calls on; the errors of `report`.
  package func run(until stop: @escaping @Sendable () async -> Void, report: (Event) throws -> Void) async throws {
    let (changes, input) = AsyncStream.makeStream(of: Change.self)
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await self.backend.run { input.yield(.server($0)) } }
      group.addTask { await self.searchRepeatedly(input) }
      group.addTask {
        await stop()
        input.yield(.stop)
      }
      defer { group.cancelAll() }
      try await self.apply(changes, input, report)
    }
  }

  private func searchRepeatedly(_ input: AsyncStream<Change>.Continuation) async {
    var interval: Duration = Self.firstSearchInterval
    repeat {
      do {
        input.yield(.processes(try await self.name.processes(refresh: true)))
        interval = Self.searchInterval
      } catch {
        if let error = try? BlocktreeError(thrown: error) { input.yield(.searchFailed(error)) }
      }
    } while (try? await Task.sleep(for: interval)) != nil
  }

  private func apply(
    _ changes: AsyncStream<Change>, _ input: AsyncStream<Change>.Continuation, _ report: (Event) throws -> Void
  ) async throws {
    var (links, progress) = (Links(), ExposureProgress())
    var health: ServerHealth = .down
    defer { for entry in links.values { entry.task.cancel() } }
    for await change in changes {
      switch change {
      case .processes(let processes): try self.follow(processes, &links, &progress, input).forEach(report)
      case .searchFailed(let error): try progress.searchFailed(error).forEach(report)
      case .link(let process, let state): try progress.set(state, at: process).forEach(report)
      case .server(let condition):
        try Self.event(for: condition, after: health).map(report)
        health = condition.health
      case .stop: return try await self.drain(links.values.map(\.link))
      }
      for entry in links.values { entry.link.setHealth(health) }
    }
  }

  private static func event(for condition: ServerCondition, after former: ServerHealth) -> Event? {
    guard let problem = condition.problem else { return former == .late ? .serverRecovered : nil }
    return condition.health == .late ? .serverLate(reason: problem) : .serverDown(reason: problem)
  }

  /// Starts the links to new processes. Ends those to removed processes, which must no longer speak for callers.
  private func follow(
    _ processes: [FoundProcess], _ links: inout Links, _ progress: inout ExposureProgress,
    _ input: AsyncStream<Change>.Continuation
  ) throws -> [Event] {
    guard !processes.isEmpty else { throw self.name.noProcesses }
    for process in processes {
      links[process.path]?.link.update(process)
      guard links[process.path] == nil else { continue }
      let link = ExposureLink(self.name, at: process, allowed: self.allowed, backend: self.backend) {
        input.yield(.link(process.path, $0))
      }
      links[process.path] = (link, Task { try await link.run() })
      progress.add(process.path)
    }
    return try Set(links.keys).subtracting(processes.map(\.path)).flatMap { removed in
      links.removeValue(forKey: removed)?.task.cancel()
      return try progress.set(nil, at: removed)
    }
  }

  private func drain(_ links: [ExposureLink]) async throws {
    for link in links { link.setHealth(.stopping) }
    // Let the pause arrive first, so that the nodes send no calls that would be refused.
    try await Task.sleep(for: .milliseconds(100))
    let connections = links.flatMap(\.connections)
    for connection in connections { connection.close(within: self.gracePeriod) }
    for connection in connections { try await connection.waitUntilClosed() }
  }
}
