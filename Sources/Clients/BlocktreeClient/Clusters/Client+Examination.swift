// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import GRPCCore
internal import Links
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The result of examining one process.
package struct ProcessExamination: Sendable {
  /// How the connection was made.
  package enum ConnectionRoute: Hashable, Sendable {
    /// Directly, to one of the process's addresses.
    case dialled
    /// The process connected to this program, at the request of a third process.
    case calledBack
    /// Through a relay, because no address could be reached directly.
    case relayed(by: String?)
  }

  /// How far the process's clock is ahead of this machine's clock.
  package struct ClockOffset: Hashable, Sendable {
    package var lead: Duration
    /// The possible error in both directions: half of the round-trip time.
    package var uncertainty: Duration

    package init(lead: Duration, uncertainty: Duration) {
      self.lead = lead
      self.uncertainty = uncertainty
    }
  }

  /// The path of the process that answered.
  package var process: String
  package var connectionRoute: ConnectionRoute
  /// When the certificate of the process expires.
  package var certificateEnd: Timestamp
  /// When to start warning that the certificate expires.
  package var certificateWarningStart: Timestamp
  /// Nil if the process has reported no status.
  package var clock: ClockOffset?
  /// The process's status as a member of its cluster, or an error: `UNIMPLEMENTED` from a process without a store.
  package var status: Result<Blocktree_V1_ClusterServiceGetStatusResponse, BlocktreeError>

  package init(
    process: String, way: ConnectionRoute, certificateEnd: Timestamp, certificateNotice: Timestamp, clock: ClockOffset?,
    status: Result<Blocktree_V1_ClusterServiceGetStatusResponse, BlocktreeError>
  ) {
    self.process = process
    self.connectionRoute = way
    self.certificateEnd = certificateEnd
    self.certificateWarningStart = certificateNotice
    self.clock = clock
    self.status = status
  }
}

extension Client {
  private typealias ExaminationResult = Result<ProcessExamination, ConnectionFault>

  /// Examines one process over a separate connection, if necessary with the help of other processes. Changes nothing.
  ///
  /// - Parameters:
  ///   - process: its path; nil for any process at the addresses.
  ///   - addresses: all tried at the same time; only the first 16 are used.
  ///   - limit: the time limit for direct connections, and again for connections with the help of other processes.
  package func examineProcess(
    _ process: String?, at addresses: [String], within limit: Duration
  ) async -> Result<ProcessExamination, ConnectionFault> {
    let path = process.flatMap { try? TreePath(parsing: $0) }
    let places = addresses.prefix(ClusterClient.addressesPerMemberMax).compactMap { try? NetworkAddress(parsing: $0) }
    let direct = await self.dialAndExamine(path, places, limit)
    guard case .failure(let fault) = direct, fault.mayBeReachableByOthers, let path, self.profile.caller != nil else {
      return direct
    }
    return await self.examineOverAssistedConnection(path, addresses, limit) ?? direct
  }

  /// Whether the node that answers at one of the addresses shows a revoked credential. False if none answers.
  package func isRevoked(_ process: String, at addresses: [String], within limit: Duration) async -> Bool {
    let trust: KnownTrust = self.core.shared.trust
    guard let path = try? TreePath(parsing: process), trust.current.revokedSerials[path] != nil else { return false }
    let dialer: Dialer = self.core.shared.plainDialer
    for text in addresses.prefix(ClusterClient.addressesPerMemberMax) {
      guard let address = try? NetworkAddress(parsing: text) else { continue }
      let keyID: Digest32? = try? await withTimeout(limit) { () -> Digest32 in
        try await dialer.withConnection(to: address, expecting: path) { (connection: NodeConnection) -> Digest32 in
          try await trust.refresh(over: connection)
          return connection.peer.keyID
        }
      }
      let known: NodeTrust = trust.current
      if let keyID, let node = known.node(at: path, keyID: keyID) { return known.voidness(of: node) == .revoked }
    }
    return false
  }

  /// Why a relay has recently not connected to a process, as a clause for people; nil if no relay has answered.
  package func relayAnswer(about process: String?, at addresses: [String]) -> String? {
    guard let path = process.flatMap({ try? TreePath(parsing: $0) }),
      addresses.contains(where: { (try? NetworkAddress(parsing: $0))?.mayNeedRelay == true })
    else { return nil }
    return self.core.shared.pool.relayAnswer(about: path)
  }

  private func dialAndExamine(_ path: TreePath?, _ addresses: [NetworkAddress], _ limit: Duration) async
    -> ExaminationResult
  {
    guard !addresses.isEmpty else { return .failure(.noAddress) }
    let dialer: Dialer = self.core.shared.plainDialer
    return await withTaskGroup(of: (Int, ExaminationResult)?.self) { tasks in
      for (index, address) in addresses.enumerated() {
        tasks.addTask { (index, await Self.dialAndExamine(path, address, dialer, limit)) }
      }
      tasks.addTask {
        try? await Task.sleep(for: limit)
        return nil
      }
      defer { tasks.cancelAll() }
      var faults: [Int: ConnectionFault] = [:]
      while let answer = await tasks.next() ?? nil {
        switch answer.1 {
        case .success: return answer.1
        case .failure(let fault): faults[answer.0] = fault
        }
        if faults.count == addresses.count { break }
      }
      return .failure(faults.min { $0.key < $1.key }?.value ?? .timedOut)
    }
  }

  private static func dialAndExamine(
    _ path: TreePath?, _ address: NetworkAddress, _ dialer: Dialer, _ limit: Duration
  ) async -> ExaminationResult {
    do {
      return .success(
        try await dialer.withConnection(to: address, expecting: path) { connection in
          await self.ask(connection, .dialled, limit)
        })
    } catch {
      return .failure((error as? ConnectionError).map { ConnectionFault($0) } ?? .other("\(error)"))
    }
  }

  /// Connects with the help of other processes; nil if that fails for another reason than a full relay or an
  /// outdated node.
  private func examineOverAssistedConnection(_ path: TreePath, _ addresses: [String], _ limit: Duration) async
    -> ExaminationResult?
  {
    try? await withTimeout(limit) { () -> ExaminationResult? in
      let process = FoundProcess(path: path.description, services: [], addresses: addresses)
      let connection: NodeConnection
      do { connection = try await self.connect(to: path, published: addresses) } catch {
        let fault: ConnectionFault? = (error as? ConnectionError).map(ConnectionFault.init)
        return fault.flatMap { [.relayFull, .olderRelease(process.path)].contains($0) ? .failure($0) : nil }
      }
      let link = await self.ownConnections().first { $0.peer == process.path }
      let way: ProcessExamination.ConnectionRoute =
        switch link?.kind {
        case .relayed: .relayed(by: link?.relay)
        case .reversed, .kept: .calledBack
        default: .dialled
        }
      return .success(await Self.ask(connection, way, limit))
    }
  }

  private static func ask(
    _ connection: NodeConnection, _ way: ProcessExamination.ConnectionRoute, _ limit: Duration
  ) async -> ProcessExamination {
    var options = CallOptions.defaults
    options.timeout = limit
    let (start, time) = (ContinuousClock.now, Timestamp.now)
    let status: Result<Blocktree_V1_ClusterServiceGetStatusResponse, BlocktreeError>
    do {
      let answer = try await connection.cluster.getStatus(.init(), options: options)
      try ClusterClient.requireWellFormed(answer)
      status = .success(answer)
    } catch {
      status = .failure((try? BlocktreeError(thrown: error)) ?? .deadlineExceeded)
    }
    let half = (ContinuousClock.now - start) / 2
    let validity = connection.peer.validity
    return ProcessExamination(
      process: connection.peer.path.description, way: way, certificateEnd: Timestamp(validity.notAfter),
      certificateNotice: Timestamp(Profile.warningTime(of: validity)),
      clock: (try? status.get()).flatMap { answer in
        // The process could send any number. Accept only times within the next centuries.
        guard (1...9_000_000_000_000).contains(answer.clockMs) else { return nil }
        let lead = Double(answer.clockMs) / 1_000 - Double(time.nanoseconds) / 1e9 - half / .seconds(1)
        return .init(lead: .milliseconds(Int64(lead * 1_000)), uncertainty: half + .milliseconds(1))
      }, status: status)
  }
}
