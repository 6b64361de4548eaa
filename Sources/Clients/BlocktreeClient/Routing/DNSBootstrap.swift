// SPDX-License-Identifier: Apache-2.0

internal import Resolver
internal import Support
internal import Trust

/// Looks up the addresses of a domain's processes in DNS. Concurrent callers share a lookup. Results are cached.
final class DNSBootstrap: Sendable {
  enum Answer: Sendable {
    /// Addresses at which processes may be found.
    case addresses([NetworkAddress])
    case failed(BlocktreeError)
  }

  /// How long found addresses are cached. More frequent lookups would not help.
  private static let cacheLifetime: Duration = .seconds(30)
  private static let failureCacheLifetime: Duration = .seconds(2)

  private typealias Waiter = CheckedContinuation<Answer?, Never>

  private struct State {
    var answer: Answer?
    var expires: ContinuousClock.Instant?
    var waiters: [UInt64: Waiter] = [:]
    var waiterCount: UInt64 = 0
    /// Callers that were cancelled before they started to wait.
    var cancelled: Set<UInt64> = []
    var isEnded = false

    mutating func takeWaiters() -> [Waiter] {
      defer { self.waiters = [:] }
      return Array(self.waiters.values)
    }
  }

  private let name: DNSName
  private let resolver: Resolver
  private let requests = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
  private let state = Mutex(State())

  /// - Parameter servers: `address:port` each; empty for the system's servers.
  init(_ name: DNSName, servers: [String]) throws(BlocktreeError) {
    var configuration = ResolverConfiguration()
    do {
      configuration.servers = try ResolverConfiguration.commaSeparatedServers(parsing: servers.joined(separator: ","))
    } catch {
      throw BlocktreeError.invalid("\(error)", field: "dnsServers")
    }
    self.name = name
    self.resolver = Resolver(configuration)
  }

  /// Runs requested lookups until the task is cancelled.
  func run() async {
    for await _ in self.requests.stream {
      guard self.state.withLock({ !$0.waiters.isEmpty }) else { continue }
      let answer = await self.lookUp()
      let waiters = self.state.withLock { state in
        if case .addresses = answer {
          state.expires = .now + Self.cacheLifetime
        } else {
          state.expires = .now + Self.failureCacheLifetime
        }
        state.answer = answer
        return state.takeWaiters()
      }
      for waiter in waiters { waiter.resume(returning: answer) }
    }
    let waiters = self.state.withLock { state in
      state.isEnded = true
      return state.takeWaiters()
    }
    for waiter in waiters { waiter.resume(returning: nil) }
  }

  /// Returns the cached result, or waits for a lookup. Nil if the time limit is reached, the client ends or the task is
  /// cancelled.
  func ask(within limit: Duration?) async -> Answer? {
    try? await withTimeout(limit) { await self.ask() }
  }

  private func ask() async -> Answer? {
    let id = self.state.withLock { state in
      state.waiterCount += 1
      return state.waiterCount
    }
    let answer: Answer? = await withTaskCancellationHandler {
      await withCheckedContinuation { waiter in
        let known: Answer?? = self.state.withLock { state in
          if state.isEnded || state.cancelled.remove(id) != nil { return .some(nil) }
          if let answer = state.answer, let expires = state.expires, .now < expires { return answer }
          state.waiters[id] = waiter
          return nil
        }
        if let known { waiter.resume(returning: known) } else { self.requests.continuation.yield() }
      }
    } onCancel: {
      let waiter = self.state.withLock { state in
        let waiter = state.waiters.removeValue(forKey: id)
        if waiter == nil, !state.isEnded { state.cancelled.insert(id) }
        return waiter
      }
      waiter?.resume(returning: nil)
    }
    // The task may have been cancelled at the moment of the answer.
    self.state.withLock { _ = $0.cancelled.remove(id) }
    return answer
  }

  private func lookUp() async -> Answer {
    var random = SystemRandomNumberGenerator()
    do {
      let found = try await self.resolver.processAddresses(of: self.name, using: &random)
      let addresses = found.compactMap { try? NetworkAddress(host: $0.ipAddress, port: $0.port) }
      return .addresses(addresses)
    } catch {
      return .failed(
        BlocktreeError(
          code: .unavailable, reason: .peerUnreachable, message: "no node is known; \(error)",
          metadata: ["dns": self.name.description], retry: .elsewhere))
    }
  }
}
