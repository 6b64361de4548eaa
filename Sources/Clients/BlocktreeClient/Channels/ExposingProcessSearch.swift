// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Transport
internal import Trust

/// Finds a process that would pass this client's calls on to an exposed server.
final class ExposingProcessSearch: Sendable {
  typealias Choice = (endpoint: Profile.StartingPoint, connection: NodeConnection)

  private enum Step: Sendable {
    case found(Choice)
    case failed(BlocktreeError, isFormerChoice: Bool)
    case headStartEnded(askedCount: Int)
    case timedOut
  }

  private static let headStart: Duration = .milliseconds(200)
  /// How long the other processes may take after one has said no.
  private static let lateAnswerTimeout: Duration = .seconds(2)
  private static let listInterval: Duration = .seconds(5)

  private let name: ExposedName
  private let pool: ConnectionPool
  private let processes: Mutex<[FoundProcess]> = Mutex([])

  init(_ name: ExposedName, _ pool: ConnectionPool) { (self.name, self.pool) = (name, pool) }

  /// Follows the processes of the scope until the task is cancelled. Searches do not wait for this, because it can
  /// depend on clusters that calls do not need.
  func followProcesses() async {
    while (try? await Task.sleep(for: Self.listInterval)) != nil { try? await self.list(refresh: true) }
  }

  private func list(refresh: Bool) async throws {
    let found: [FoundProcess] = try await self.name.processes(refresh: refresh)
    self.processes.withLock { $0 = found }
  }

  /// Asks the processes in turn, and returns the first that says yes.
  ///
  /// - Parameter former: is asked first, with a long head start.
  /// - Throws: the failure that says most about the service.
  func choose(preferring former: Choice?) async throws -> Choice {
    if self.processes.withLock({ $0.isEmpty }) { try await self.list(refresh: false) }
    var order: [FoundProcess] = NodeCandidates.inPreferredOrder(self.processes.withLock { $0 })
    guard let former, former.connection.isUsable,
      let index = order.firstIndex(where: { $0.path == former.connection.peer.path.description })
    else { return try await self.ask(order, firstOver: nil) }
    order.insert(order.remove(at: index), at: 0)
    return try await self.ask(order, firstOver: former)
  }

  private func ask(_ order: [FoundProcess], firstOver former: Choice?) async throws -> Choice {
    try await withThrowingTaskGroup(of: Step.self) { group in
      defer { group.cancelAll() }
      var failures: [BlocktreeError] = []
      var askedCount: Int = 0
      var awaited: NodeConnection? = former?.connection
      func schedule(_ step: Step, after delay: Duration) {
        group.addTask {
          try await Task.sleep(for: delay)
          return step
        }
      }
      func askNext(over known: Choice? = nil, headStart: Duration? = nil) {
        guard let process = order.dropFirst(askedCount).first else { return }
        askedCount += 1
        group.addTask { try await self.ask(process, over: known) }
        schedule(.headStartEnded(askedCount: askedCount), after: headStart ?? Self.headStart)
      }
      askNext(over: former, headStart: await former?.connection.patience(ClusterCaller.probeTimeout))
      search: while failures.count < order.count, let step = try await group.next() {
        switch step {
        case .found(let choice): return choice
        case .headStartEnded(let count): if count == askedCount { askNext() }
        case .timedOut:
          // The answer of the former choice may be queued behind the data of its calls.
          guard let time = awaited?.transferProgress.lastProgressTime, time + Self.lateAnswerTimeout > .now else {
            break search
          }
          schedule(.timedOut, after: Self.lateAnswerTimeout)
        case .failed(let error, let isFormerChoice):
          if isFormerChoice { awaited = nil }
          failures.append(error)
          if ServiceOutage.Cause(error).isAnswer { schedule(.timedOut, after: Self.lateAnswerTimeout) }
          askNext()
        }
      }
      throw failures.max { ServiceOutage.Cause($0) < ServiceOutage.Cause($1) } ?? self.name.noProcesses
    }
  }

  private func ask(_ process: FoundProcess, over known: Choice?) async throws -> Step {
    do {
      let choice: Choice = if let known { known } else { try await self.connect(to: process) }
      try await self.name.check(at: choice.connection)
      return .found(choice)
    } catch {
      return .failed(try BlocktreeError(thrown: error), isFormerChoice: known != nil)
    }
  }

  private func connect(to process: FoundProcess) async throws -> Choice {
    let endpoints: [Profile.StartingPoint] = Profile.StartingPoint.all(
      of: try TreePath(parsing: process.path), published: process.addresses,
      known: self.name.client.core.clusters.flatMap(\.endpoints))
    return try await DialRace.connect(toAnyOf: endpoints, in: self.pool)
  }
}
