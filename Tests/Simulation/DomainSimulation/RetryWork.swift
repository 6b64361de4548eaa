// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import SwiftProtobuf
import Synchronization

/// Changes that are sent during the faults, and retried with the same operation ids at the end of the world. Meanwhile,
/// members restart, write checkpoints and import snapshots. Each retry must get the first answer, and change nothing.
///
/// The cluster must still know the results: the session has few operations, and its owner opens few other sessions.
final class RetryWork: Sendable {
  private struct State {
    /// The inode in the first answer to each change.
    var inodes: [RepeatableChange: UInt64] = [:]
    /// The directory after each change was answered for the first time.
    var entries: [String]?
  }

  private let owner: Person
  private let supervisor: Supervisor
  private let transcript: Transcript
  private let operations: [(change: RepeatableChange, id: Blocktree_V1_OperationId)]
  private let random = WorldRandom()
  private let state = Mutex(State())

  private static let subject = RepeatableChange.directory
  private static let timeout = Duration.seconds(30)

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(RepeatableChange.directory)
    for path in RepeatableChange.initialFiles { try await owner.writeBytes([], to: path) }
  }

  /// Opens a session. Call this before the first fault.
  init(_ people: [Person], _ supervisor: Supervisor, _ transcript: Transcript) async throws {
    let owner = Person.first(.owner, among: people)
    let session = try await RepeatableChange.openSession(owner.client).session
    var random = WorldRandom()
    self.operations = RepeatableChange.allCases.shuffled(using: &random).enumerated().map { index, change in
      (change, .with { ($0.session, $0.sequence) = (session, UInt64(index + 1)) })
    }
    (self.owner, self.supervisor, self.transcript) = (owner, supervisor, transcript)
  }

  /// Sends each change once, unless the task is cancelled. A fault may leave its outcome unknown.
  func run() async {
    for (change, id) in self.operations {
      try? await self.send(change, id)
      guard (try? await Task.sleep(for: self.random.duration(0...300))) != nil else { return }
    }
  }

  /// Sends each change until it is answered, and compares the directory with that of earlier calls.
  func retryAll() async {
    // Any member answers a retry whose result it knows. A new change leads the client to the leader.
    await self.expect("a session is opened") { _ = try await RepeatableChange.openSession(self.owner.client) }
    for (change, id) in self.operations {
      await self.expect("a retry of \(change) is answered") { try await self.send(change, id) }
    }
    guard self.state.withLock({ $0.inodes.count }) == self.operations.count else { return }
    await self.expect("\(Self.subject) is listed") { try await self.compareEntries() }
  }

  private func send(_ change: RepeatableChange, _ id: Blocktree_V1_OperationId) async throws {
    let text = "\(change) as operation \(id.sequence)"
    let event = self.transcript.begin(text, by: self.owner.name, on: Self.subject)
    do {
      let inode = try await change.send(id, with: self.owner.client)
      self.transcript.end(event, "inode \(inode)")
      guard let earlier = self.state.withLock({ $0.inodes.updateValue(inode, forKey: change) }), earlier != inode else {
        return
      }
      self.transcript.report("\(text) was answered with inode \(earlier), and then with \(inode)", on: Self.subject)
    } catch {
      self.transcript.end(event, "\(error)")
      guard let reason = (error as? BlocktreeError)?.reason, reason == .notFound || reason == .alreadyExists else {
        throw error
      }
      self.transcript.report("\(text) was not recognized as a retry: \(error)", on: Self.subject)
    }
  }

  private func compareEntries() async throws {
    let entries = try await self.owner.client.listPage(Self.subject).entries.map { "\($0.name) \($0.id)" }.sorted()
    let earlier = self.state.withLock { state in
      defer { state.entries = entries }
      return state.entries
    }
    guard let earlier, earlier != entries else { return }
    self.transcript.report("retries have changed \(earlier) to \(entries)", on: Self.subject)
  }

  /// Repeats `body` until it succeeds, and reports if that takes too long.
  private func expect(_ what: String, _ body: @escaping @Sendable () async throws -> Void) async {
    await self.transcript.expect(what, within: Self.timeout) {
      // A stream has no timeout of its own.
      let attempt = Task { try await body() }
      let alarm = Task {
        try await Task.sleep(for: Self.timeout)
        attempt.cancel()
      }
      defer { alarm.cancel() }
      do { try await attempt.value } catch let error as BlocktreeError {
        // A member whose copy of the session or result is damaged must refuse the retry.
        let isRefusal = error.reason == .sessionUnknown || error.code == .dataLoss
        guard isRefusal, self.supervisor.mayHaveDamagedData else { throw error }
      }
      return true
    }
  }
}
