// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A shared directory in which users run one command at a time. Checks the promises after each command, and throws
/// ``BrokenPromise``.
struct CheckedDirectory: Sendable {
  let root: String
  var participants: Participants
  private(set) var snapshot: Snapshot = Snapshot()
  private(set) var quota: Quota?
  private(set) var successes: [Action] = []
  private var ledger: AccessLedger
  private var directoriesWhenKept: [FileID: Rights] = [:]
  private var log: [String] = []
  /// A command that was not judged, because an error has hidden its outcome or its effect.
  private var pending: (user: String, action: Action)?
  private let hadFullDisk: @Sendable () -> Bool

  init(_ root: String, _ participants: Participants, hadFullDisk: @escaping @Sendable () -> Bool) {
    self.root = root
    self.participants = participants
    self.ledger = AccessLedger(users: participants.users)
    self.hadFullDisk = hadFullDisk
  }

  /// - Returns: whether the command has succeeded.
  @discardableResult
  mutating func run(_ action: Action, by user: String) async throws -> Bool {
    self.pending = (user, action)
    self.log.append("\(user): \(action)")
    let outcome = try await action.perform(with: self.participants[user])
    self.log[self.log.count - 1] += " → \(outcome)"
    let after = try await Snapshot(of: self.root, by: self.participants.administrator, after: self.snapshot)
    try await self.judge(
      Step(user: user, action: action, outcome: outcome, before: self.snapshot, after: after, quota: self.quota))
    if outcome == .done { self.successes.append(action) }
    return outcome == .done
  }

  /// Limits the space to the present use and some more sectors. The scope must be the same in each call.
  mutating func limit(_ scope: SpaceLimit.Scope, spareSectorCount: Int) async throws {
    var quota = Quota(scope: scope)
    quota.sectorCountMax = max(1, quota.sectorCount(of: self.snapshot.entries) + spareSectorCount)
    self.log.append("limit \(scope) to \(quota.sectorCountMax) sectors")
    self.quota = quota
    try await quota.set(by: self.participants.administrator)
  }

  /// Reads everything again. Requires that only a pending command has changed it, and that no user can read too much.
  mutating func verify() async throws {
    let before = self.snapshot
    let after = try await Snapshot(of: self.root, by: self.participants.administrator, after: Snapshot())
    self.log.append("read everything again")
    var violations: [String] = []
    if let (user, action) = self.pending {
      try await self.judge(
        Step(user: user, action: action, outcome: .unknown, before: before, after: after, quota: self.quota))
    } else {
      violations = (before.entries(notIn: after) + after.entries(notIn: before))
        .filter { $0.isLive || !self.hadFullDisk() }.map { "an entry has changed without a command: \($0)" }
      self.snapshot = after
    }
    violations += try await self.leaks(in: after.entries, isThorough: true)
    try self.require(violations, since: before)
  }

  /// Throws unless there are no violations.
  func require(_ violations: [String], since before: Snapshot) throws(BrokenPromise) {
    if violations.isEmpty { return }
    throw BrokenPromise(violations: violations, steps: self.log, before: before, after: self.snapshot)
  }

  private mutating func judge(_ step: Step) async throws {
    (self.snapshot, self.pending) = (step.after, nil)
    self.ledger.record(step)
    let earlierItems: Set<FileID> = Set(step.before.entries.filter { $0.standing != .named }.map(\.id))
    for item in step.after.entries where item.standing != .named && !earlierItems.contains(item.id) {
      self.directoriesWhenKept[item.id] = step.before[item.directory]?.rights
    }
    var violations: [String] = []
    switch step.outcome {
    case .refused: violations = RefusalCheck(step: step, hadFullDisk: self.hadFullDisk()).violations
    case .done:
      violations = EffectCheck(step).violations
      if !self.hadFullDisk() {
        violations += HistoryCheck(step: step, directoriesWhenKept: self.directoriesWhenKept).violations
        violations += LossCheck(step: step).violations
      }
    case .unknown:
      if step.action.isAtomic, step.before.liveStates != step.after.liveStates {
        violations = EffectCheck(step).violations
      }
    }
    try self.require(violations, since: step.before)
    let changed = Set(step.after.entries(notIn: step.before).map(\.originalPath))
    let affected = step.after.entries.filter { changed.contains($0.originalPath) || changed.contains($0.directory) }
    try self.require(await self.leaks(in: affected, isThorough: false), since: step.before)
  }

  /// Lets each user try to read the files that must be closed to them.
  ///
  /// - Parameter isThorough: whether to include files whose own rights exclude the user, and reads with a key.
  private func leaks(in entries: [Snapshot.Entry], isThorough: Bool) async throws -> [String] {
    var leaks: [String] = []
    for file in entries where file.content != .empty {
      for user in self.participants.users where isThorough || file.admits(user) {
        if self.ledger.mayRead(file, user, in: self.snapshot) { continue }
        let client = self.participants[user]
        if file.keyHolders.contains(user) {
          leaks.append("a user has the key of closed content: \(user), \(file)")
        } else if try await Self.succeeds({ _ = try await client.readBytes(file.path, count: 1) }) {
          leaks.append("a user reads closed content: \(user), \(file)")
        } else if isThorough, self.hasHadKey(user),
          try await Self.succeeds({ _ = try await client.openSealed(file.path) })
        {
          leaks.append("a user decrypts closed content: \(user), \(file)")
        }
      }
    }
    return leaks
  }

  private func hasHadKey(_ user: String) -> Bool {
    self.successes.contains { if case .changeRights(_, .grant(user, _, withKey: true)) = $0 { true } else { false } }
  }

  private static func succeeds(_ read: () async throws -> Void) async throws -> Bool {
    do {
      try await read()
      return true
    } catch let error as BlocktreeError where [.permissionDenied, .notFound, .noKey].contains(error.reason) {
      return false
    }
  }
}
