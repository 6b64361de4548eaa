// SPDX-License-Identifier: Apache-2.0

public import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The state of a cluster that has lost its majority, to decide whether one member can become the only one.
public struct RecoverySurvey: Sendable {
  /// The status of the member that would continue.
  public let survivor: Blocktree_V1_ClusterServiceGetStatusResponse
  /// All members that the survivor knows, including itself, with their answers; at most 64.
  public let members: [ClusterOverview.Member]
  /// The highest incarnation known to any member or to this client.
  public let incarnation: UInt64

  package init(
    survivor: Blocktree_V1_ClusterServiceGetStatusResponse, members: [ClusterOverview.Member], known: UInt64
  ) {
    self.survivor = survivor
    self.members = members
    let said = members.compactMap { try? $0.own.get().incarnation }
    self.incarnation = max(survivor.incarnation, known, said.max() ?? 0, 1)
  }

  /// A reason against the recovery.
  public enum Objection: Hashable, Sendable {
    /// This process knows a leader, so at least a part of the cluster works.
    case leaderKnown(by: String, leader: String)
    /// This many voters answer, which is a majority. They can continue on their own once they reach each other.
    case majorityAnswers(Int, of: Int)
    /// This process has log entries that the survivor lacks. They would be lost: let this process continue.
    case longerLog(String)
    /// This process belongs to a later incarnation of the cluster than the survivor.
    case laterLife(String, incarnation: UInt64)
  }

  public var objections: [Objection] {
    var objections: [Objection] = []
    let answers = self.members.compactMap { member in (try? member.own.get()).map { (member, $0) } }
    for (_, own) in answers where own.hasLeader {
      objections.append(.leaderKnown(by: own.process, leader: own.leader.process))
    }
    let voters = self.members.filter { $0.member.vote != .learner }
    let living = answers.count { member, own in
      member.member.vote != .learner && own.incarnation == self.survivor.incarnation && !own.isRolledBack
    }
    if living > voters.count / 2 { objections.append(.majorityAnswers(living, of: voters.count)) }
    for (_, own) in answers where own.member != self.survivor.member {
      if own.incarnation > self.survivor.incarnation {
        objections.append(.laterLife(own.process, incarnation: own.incarnation))
      } else if own.incarnation == self.survivor.incarnation, Self.hasMoreCompleteLog(own, than: self.survivor) {
        objections.append(.longerLog(own.process))
      }
    }
    return objections
  }

  /// The processes that may be running, but have not reported their logs: they hang, are busy, refuse the caller,
  /// or need an upgrade. Like ``objections``, they speak against the recovery.
  public var processesWithUnknownLogs: [String] {
    self.members.compactMap { member in
      guard case .failure(let error) = member.own else { return nil }
      let isAbsent: Bool = error.code == .unavailable && ![.notServing, .parentUnreachable].contains(error.reason)
      let hasLostStore: Bool = error.isUnknownCall || error.reason == .wrongMember
      return isAbsent || hasLostStore ? nil : member.member.process
    }
  }

  /// The process with the most complete log among those of the latest incarnation that answer. The survivor wins a tie.
  public var best: String {
    // `max` returns the first of equal elements, so the survivor comes first.
    let answers = [self.survivor] + self.members.compactMap { try? $0.own.get() }
    let best = answers.max { left, right in
      left.incarnation != right.incarnation
        ? left.incarnation < right.incarnation : Self.hasMoreCompleteLog(right, than: left)
    }
    return best?.process ?? self.survivor.process
  }

  // Raft, 3.6.1: the log whose last entry has the later term is more complete; with equal terms, the longer log is.
  private static func hasMoreCompleteLog(
    _ left: Blocktree_V1_ClusterServiceGetStatusResponse, than right: Blocktree_V1_ClusterServiceGetStatusResponse
  ) -> Bool {
    (left.lastLogTerm, left.lastLogIndex) > (right.lastLogTerm, right.lastLogIndex)
  }
}

extension ClusterClient {
  /// Asks the first process that is reached, which would be the survivor, and all members that it knows.
  public func recoverySurvey() async throws -> RecoverySurvey {
    let survivor = try await self.status()
    let answers = await self.ask(survivor.members, knowing: survivor)
    let unreachable = BlocktreeError(code: .unavailable, reason: .peerUnreachable, message: "It was not asked.")
    return RecoverySurvey(
      survivor: survivor,
      members: survivor.members.map { .init($0, own: answers[$0.member] ?? .failure(unreachable)) },
      known: self.core.incarnations.incarnation(of: survivor.generation))
  }

  /// Makes the survivor the only member of the cluster's next incarnation, and returns once it leads.
  ///
  /// Does not contact other members, and ignores ``RecoverySurvey/objections``: check them first. Everything in the
  /// survivor's log is kept, whether or not it was acknowledged. Members of the old incarnation discard their stores
  /// when they hear of the recovery, and join again.
  ///
  /// - Parameter rootKey: a file with the root key or its recovery code. Neither leaves this machine.
  /// - Throws: with the reason ``BlocktreeError/Reason/recoveryRefused`` if the survivor refuses; metadata: `cause`,
  ///   which is `LEADER_KNOWN`, `WRONG_MEMBER` or `NOT_NEWER`.
  public func recover(
    _ survey: RecoverySurvey, rootKey path: String
  ) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    let warrant = try self.signRecoveryWarrant(survey, rootKey: path)
    let request = Blocktree_V1_RecoverRequest.with { $0.warrant = Data(warrant.bytes) }
    _ = try await self.cluster.call(timeout: self.timeout) { connection, options in
      try await connection.cluster.recover(request, options: options)
    }
    let deadline = self.timeout.map { ContinuousClock.now + $0 }
    while true {
      do {
        // Another member may have answered while the survivor was restarting.
        self.cluster.processes.preferLeader(warrant.process)
        let status = try await self.status()
        if status.member == survey.survivor.member, status.incarnation == warrant.incarnation, status.role == .leader {
          // Save the warrant of the recovery, even if the user named the survivor by its address.
          await self.core.incarnations.save()
          return status
        }
      } catch let error as BlocktreeError where error.isTransient {
        // Retry, because the survivor is restarting.
      }
      if let deadline, ContinuousClock.now >= deadline { throw BlocktreeError.deadlineExceeded }
      try await Task.sleep(for: .milliseconds(50))
    }
  }

  private func signRecoveryWarrant(
    _ survey: RecoverySurvey, rootKey path: String
  ) throws(BlocktreeError) -> RecoveryWarrant {
    // A member can claim any incarnation.
    guard survey.incarnation < .max else { throw .malformedAnswer("incarnation") }
    let keys: PrincipalKeys
    do { keys = try RootKeyFile.load(from: path) } catch {
      throw BlocktreeError(
        code: .failedPrecondition, reason: .profile, message: "\(ProfileError(path, rootKeyFile: error))")
    }
    guard let process = try? TreePath(parsing: survey.survivor.process) else { throw .malformedAnswer("process") }
    do {
      return try RecoveryWarrant(
        signedBy: keys.signing, root: self.core.profile.root, generation: survey.survivor.generation,
        incarnation: survey.incarnation + 1, process: process, member: survey.survivor.member,
        issuedAtMilliseconds: UInt64(clamping: Timestamp.now.nanoseconds / 1_000_000))
    } catch {
      throw BlocktreeError(error, "\(path) cannot be used")
    }
  }
}

extension BlocktreeError.Reason {
  /// The cluster was not recovered. Metadata: `cause`.
  public static let recoveryRefused = BlocktreeError.Reason(rawValue: "RECOVERY_REFUSED")
  /// The credential belongs to the only process that stores the domain.
  public static let lastProcess = BlocktreeError.Reason(rawValue: "LAST_PROCESS")
  /// Without this process, the cluster would lose its majority. Metadata: `process`.
  public static let processNeeded = BlocktreeError.Reason(rawValue: "PROCESS_NEEDED")
  /// A site has not confirmed the removal of its node. Metadata: `directory`, and `cause`, which is `NO_ANSWER` if the
  /// credential stays, and `STILL_MEMBER` if it is removed.
  public static let siteUnconfirmed = BlocktreeError.Reason(rawValue: "SITE_UNCONFIRMED")
}
