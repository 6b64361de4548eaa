// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf
internal import Inodes
internal import Raft
internal import Replication
package import SectorStore
internal import Transport
package import Trust

/// Raises the format level of a cluster when all members support it.
package struct FormatLevels: Sendable {
  let log: ClusterLog
  private let exclusion: OneAtATime = OneAtATime()

  /// Returns the highest format level that the process at a path supports. Throws if it does not answer.
  package typealias Query = @Sendable (TreePath, [NetworkAddress]) async throws -> FormatLevel

  /// Raises the format level. This member must lead, and all others must support the new level.
  ///
  /// - Parameter ask: asks another member.
  /// - Returns: the level of the cluster now, which is durable. It is higher than `level` if it was before.
  /// - Throws: `FormatLevelError`; `SectorError`, usually `notLeader`.
  package func raiseFormatLevel(to level: FormatLevel, ask: @escaping FormatLevels.Query) async throws -> FormatLevel {
    let term = try await self.log.requireLeadingTerm()
    // Only one call at a time, so that a slower call cannot lower the level again.
    guard self.exclusion.tryEnter() else { throw SectorError.busy }
    defer { self.exclusion.leave() }
    let present = self.log.formatLevel
    guard level > present else { return present }
    let status = self.log.replica.status
    guard !status.membershipIsPending else { throw FormatLevelError.membershipChanging }
    try await self.requireSupport(of: level, by: status.membership, ask: ask)
    guard self.log.replica.status.membershipIndex == status.membershipIndex else {
      throw FormatLevelError.membershipChanging
    }
    // Propose only in the original term. Another leader may have set a higher format level since.
    try await self.log.write([level.fact], in: term)
    return level
  }

  /// Raises the format level of a new cluster.
  package func raiseAsOnlyMember(to level: FormatLevel) async throws {
    _ = try await self.raiseFormatLevel(to: level) { _, _ in throw SectorError.busy }
  }

  /// Throws unless all other members support a level. Asks them at the same time.
  func requireSupport(
    of level: FormatLevel, by membership: Membership, ask: @escaping FormatLevels.Query
  ) async throws(FormatLevelError) {
    let others = membership.members.filter { $0 != self.log.replica.member }
    let answers: [(TreePath?, FormatLevel?)] = await withTaskGroup(of: (TreePath?, FormatLevel?).self) { tasks in
      for member in others {
        let path = self.log.members.path(of: member)
        let addresses = path.map { self.log.members.addresses(of: $0) } ?? []
        tasks.addTask {
          guard let path else { return (nil, nil) }
          return (path, try? await ask(path, addresses))
        }
      }
      return await tasks.reduce(into: []) { $0.append($1) }
    }
    let tooOld = answers.filter { $0.1.map { $0 < level } ?? false }.compactMap(\.0)
    guard tooOld.isEmpty else { throw .tooOld(tooOld) }
    guard answers.allSatisfy({ $0.1 != nil }) else {
      throw .unreachable(answers.filter { $0.1 == nil }.compactMap(\.0))
    }
  }

  /// Updates the header of the store if one of the applied entries has raised the format level.
  func noteFormatLevel(in entries: [AppliedEntry]) {
    guard entries.contains(where: { $0.facts.contains { $0.key == FormatLevel.factKey } }) else { return }
    self.log.store.requestHeaderUpdate()
  }
}

/// Reasons why the format level of a cluster was not raised. Nothing was changed.
package enum FormatLevelError: Error, Hashable, Sendable {
  /// These members do not support the level.
  case tooOld([TreePath])
  /// These members do not answer, so the levels that they support are unknown. Members without a known path are left
  /// out.
  case unreachable([TreePath])
  /// The membership is changing: a new member may not support the level.
  case membershipChanging
}

extension FormatLevelError: StatusConvertible {
  /// The most processes that an answer names.
  private static let namedProcessesMax = 16

  package var status: GoogleRPCStatus {
    let (cause, text, processes): (String, String, [TreePath]) =
      switch self {
      case .tooOld(let processes): ("TOO_OLD", "Nodes of the cluster do not support the format level.", processes)
      case .unreachable(let processes): ("UNREACHABLE", "Nodes of the cluster do not answer.", processes)
      case .membershipChanging: ("CHANGING", "The membership of the cluster is changing.", [])
      }
    var details = ["cause": cause]
    if !processes.isEmpty {
      details["processes"] = processes.sorted().prefix(Self.namedProcessesMax).map(\.description).joined(separator: ",")
    }
    return .init(.failedPrecondition, text, reason: "FORMAT_LEVEL_REFUSED", details)
  }
}
