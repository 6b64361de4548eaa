// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import FoundationEssentials
import SwiftProtobuf
import Synchronization

/// Runs a ``TransactionWorkload`` with `ReadFiles` and `Transact`, and checks each snapshot and the whole history.
final class TransactionWork: Sendable {
  private typealias Method = Blocktree_V1_FilesystemService.Method

  private struct Snapshot {
    var files: SnapshotModel.Files = [:]
    /// The content tokens by path, with "." for the directory.
    var tokens: [String: String] = [:]
  }

  private let workload: TransactionWorkload
  private let isPermanent: Bool
  private let omitsCheck: Bool
  private let transcript: Transcript
  private let observations: Observations<SnapshotModel>
  private let ids: Counter = Counter()
  private let commitCount: Mutex<Int> = Mutex(0)
  private let random: WorldRandom = WorldRandom()

  private static let refusals: Set<BlocktreeError.Reason?> = [.fileChanged, .alreadyExists, .notFound, .fenced]

  private var directory: String { self.workload.directory }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory("/transactions")
    try await owner.setAttributes("/transactions", AttributeChanges(trash: .kept(seconds: 86_400)))
    for workload in TransactionWorkload.allCases {
      try await owner.makeDirectory(workload.directory)
      for name in TransactionWorkload.subdirectories { try await owner.makeDirectory("\(workload.directory)/\(name)") }
      for (path, content) in workload.initialFiles.sorted(by: <) {
        try await owner.writeBytes(Array(content.utf8), to: "\(workload.directory)/\(path)")
      }
    }
  }

  /// - Parameter omitsCheck: whether to leave out the check on which the workload depends, so that it must fail.
  init(_ workload: TransactionWorkload, isPermanent: Bool, omitsCheck: Bool, _ transcript: Transcript) {
    (self.workload, self.isPermanent, self.omitsCheck) = (workload, isPermanent, omitsCheck)
    self.transcript = transcript
    self.observations = Observations(SnapshotModel(initialState: workload.initialFiles), transcript)
  }

  /// Reads a snapshot, and tries one change.
  func step(_ person: Person) async throws {
    if self.workload == .numbering { return try await self.stepWithLock(person) }
    guard let snapshot = try await self.read(person) else { return await WorldTime.pass(.milliseconds(300)) }
    try await self.change(snapshot, by: person)
  }

  /// Reads under the lock. Half of the holders release it while their transaction is still delayed or under way.
  private func stepWithLock(_ person: Person) async throws {
    let path: String = "\(self.directory)/\(TransactionWorkload.lockFile)"
    let pending: Mutex<Task<Void, any Error>?> = Mutex(nil)
    try await self.transcript.attempt("lock", on: self.directory, by: person, permitting: [.locked, .fenced]) {
      try await person.client.withLockedFile(path, .exclusive, creating: 0o644, patience: .seconds(1)) { token in
        let isLate: Bool = self.random.chance(50)
        // Losing the lock must not cancel the transaction.
        guard let snapshot = try await Task(operation: { try await self.read(person) }).value else { return }
        let change: Task<Void, any Error> = Task {
          if isLate { await WorldTime.pass(self.random.duration(0...self.random.element(of: [0, 3, 100]))) }
          try await self.change(snapshot, lockToken: token, by: person)
        }
        pending.withLock { $0 = change }
        if !isLate { try await change.value }
      }
    }
    try await pending.withLock { $0 }?.value
  }

  /// Checks the last state and the history. The cluster must be healthy.
  func check(by person: Person) async {
    await self.transcript.expect("\(self.directory) is read", within: Person.timeout) {
      try await self.read(person) != nil
    }
    if self.commitCount.withLock({ $0 }) == 0 { self.transcript.report("no transaction succeeded", on: self.directory) }
    self.observations.check()
  }

  /// Nil if the call has failed, or the snapshot violates the invariant.
  private func read(_ person: Person) async throws -> Snapshot? {
    var result: Snapshot?
    try await self.observations.observe(.read, on: self.directory, by: person, isRead: true, outcome: { _ in nil }) {
      let request: Method.ReadFiles.Input = .with { ($0.directory, $0.paths) = (self.directory, self.workload.paths) }
      let response: Method.ReadFiles.Output = try await person.send(request, to: Method.ReadFiles.descriptor)
      var snapshot: Snapshot = Snapshot(tokens: [".": response.directoryToken])
      for file in response.files where file.hasInfo {
        snapshot.files[file.path] = String(decoding: file.data, as: UTF8.self)
        snapshot.tokens[file.path] = file.info.contentToken
      }
      result = snapshot
      return .files(snapshot.files)
    }
    guard let files = result?.files, !self.workload.holdsInvariant(in: files) else { return result }
    self.transcript.report("a snapshot violates the invariant of \(self.workload): \(files)", on: self.directory)
    return nil
  }

  private func change(_ snapshot: Snapshot, lockToken: UInt64 = 0, by person: Person) async throws {
    let whole: SnapshotModel.Input = self.workload.change(of: snapshot.files, id: self.ids.next(), lockToken: lockToken)
    let change: SnapshotModel.Input = self.omitsCheck ? self.workload.omittingCheck(from: whole) : whole
    try await self.observations.observe(
      change, on: self.directory, by: person, isRead: false,
      outcome: { Self.refusals.contains($0.reason) && !$0.followsLostAnswer ? .refused : nil }
    ) {
      try await self.send(change, snapshot.tokens, by: person)
      return .done
    }
  }

  private func send(_ change: SnapshotModel.Input, _ tokens: [String: String], by person: Person) async throws {
    switch change {
    case .read: preconditionFailure("A read is not a change.")
    case .transact(let checks, let writes):
      var request: Method.Transact.Input = .with { ($0.directory, $0.permanent) = (self.directory, self.isPermanent) }
      request.checks = checks.map { Self.message($0, tokens) }
      request.steps = writes.sorted { $0.key < $1.key }.map { path, content in
        .with { ($0.path, $0.change) = (path, content.map { .write(Data($0.utf8)) } ?? .remove(true)) }
      }
      let _: Method.Transact.Output = try await person.send(request, to: Method.Transact.descriptor)
      self.commitCount.withLock { $0 += 1 }
    case .append(let path, let text):
      var request: Method.Write.Input = .with { $0.data = Data(text.utf8) }
      request.header = .with { ($0.path, $0.writeMode) = ("\(self.directory)/\(path)", .append) }
      let _: Method.Write.Output = try await person.send(request, to: Method.Write.descriptor)
    case .renameDirectory(let name, let newName):
      let request: Method.Rename.Input = .with {
        ($0.from, $0.to) = ("\(self.directory)/\(name)", "\(self.directory)/\(newName)")
      }
      let _: Method.Rename.Output = try await person.send(request, to: Method.Rename.descriptor)
    }
  }

  private static func message(_ check: SnapshotModel.Check, _ tokens: [String: String]) -> Blocktree_V1_Check {
    var message: Blocktree_V1_Check = Blocktree_V1_Check()
    switch check {
    case .file(let path, nil): (message.path, message.exists) = (path, false)
    case .file(let path, _): (message.path, message.contentToken) = (path, tokens[path, default: ""])
    case .directory: (message.path, message.contentToken) = (".", tokens[".", default: ""])
    case .lock(let token): (message.path, message.lockToken) = (TransactionWorkload.lockFile, token)
    }
    return message
  }
}
