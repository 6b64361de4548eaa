// SPDX-License-Identifier: Apache-2.0

internal import Actors
internal import BlocktreeSchema
internal import GRPCCore
internal import Support
internal import Transport
internal import Trust

/// Forwards messages to the member of this cluster that their program is attached to.
///
/// A message goes to a second member only after the first one has certainly not delivered it.
package final class MessageRouter: Sendable {
  private struct Route {
    let member: KnownProcess
    let expiry: ContinuousClock.Instant
  }

  /// Short, because messages to a member that has stopped answering cannot be sent elsewhere.
  private static let routeLifetime: Duration = .seconds(1)
  private static let searchTimeoutMin: Duration = .milliseconds(250)

  let directory: HostDirectory
  let scope: any MessageScope
  private let inFlight: SharedLimit = SharedLimit(MessageLimits.forwardedMessagesMax)
  /// Has only services that members host, whose number is limited.
  private let routes: Mutex<[Service: Route]> = Mutex([:])

  package init(_ directory: HostDirectory, in scope: any MessageScope) {
    self.directory = directory
    self.scope = scope
  }

  /// Forwards a message for which this process has no program.
  ///
  /// - Throws: `MessageError`; `CancellationError`.
  func forward(_ message: AddressedMessage) async throws -> MessagePayload {
    let (hub, sender, destination) = (self.directory.hub, message.sender, message.destination)
    let deadline = message.timeout.map { ContinuousClock.now + $0 }
    let members = try await self.candidates(for: destination)
    guard let first = members.first else { throw destination.notFoundError }
    guard let place = self.inFlight.reserve(for: sender.path, mayUseReserve: sender.mayUseReserve),
      let memory = hub.reserveMemory(message.payload.data.count + MessageLimits.overheadByteCount, for: sender)
    else { throw MessageError.mailboxFull }
    defer { withExtendedLifetime((place, memory)) {} }
    guard case .service(let service, _) = destination else {
      return try await self.send(message, to: first, until: deadline)
    }
    return try await self.send(message, toHostOf: service, among: members, until: deadline)
  }

  /// The other members that may have the program. Storage-only members must not see the message.
  private func candidates(for destination: MessageDestination) async throws -> [KnownProcess] {
    let (own, home) = (self.directory.process, self.directory.hub.processDirectory)
    let processes = self.scope.isMember ? try await self.scope.processes() : []
    let members = processes.filter { $0.hosts(.sector) && $0.hosts(.filesystem) && $0.path != own }
    switch destination {
    case .service(let service, let scope):
      return scope == home && !Service.all.contains(service) ? members : []
    case .actor(let address), .host(let address, _, _):
      guard let process = try? TreePath(parsing: address.processPath), process != own else { return [] }
      let member = members.filter { $0.path == process }
      // The program may be alive at a gateway, or in another cluster.
      if member.isEmpty { throw MessageError.unreachable(process) }
      return member
    }
  }

  private func send(
    _ message: AddressedMessage, toHostOf service: Service, among members: [KnownProcess],
    until deadline: ContinuousClock.Instant?
  ) async throws -> MessagePayload {
    var untried = members
    var failure = MessageError.noSuchService
    // Leave the caller time to try other processes.
    let timeout = min(
      MessageLimits.peerTimeout, max(Self.searchTimeoutMin, (message.timeout ?? MessageLimits.timeoutMax) / 2))
    while let member = try await self.locate(service, among: untried, within: timeout) {
      do {
        return try await self.send(message, to: member, until: deadline)
      } catch MessageError.unreachable(let process) {
        failure = .noReachableHost(process)
      } catch MessageError.noSuchService {
        // The program has left since the member was asked.
      }
      self.routes.withLock { $0[service] = nil }
      untried.removeAll { $0.path == member.path }
    }
    throw failure
  }

  /// Returns a member with a program that hosts the service; nil if all say that they have none.
  private func locate(
    _ service: Service, among members: [KnownProcess], within timeout: Duration
  ) async throws -> KnownProcess? {
    if let route = self.routes.withLock({ $0[service] }), route.expiry > .now, members.contains(route.member) {
      return route.member
    }
    let list = await self.directory.hosts(of: service, at: members.shuffled(), within: timeout) { $0.kind == .messages }
    try Task.checkCancellation()
    let host = list.hosts.first { $0.kind == .messages }.flatMap { try? TreePath(parsing: $0.process) }
    guard let member = members.first(where: { $0.path == host }) else {
      guard let unlisted = list.unlistedProcesses.first else { return nil }
      throw MessageError.noReachableHost(try TreePath(message: unlisted))
    }
    let now = ContinuousClock.now
    self.routes.withLock { routes in
      routes = routes.filter { $0.value.expiry > now }
      routes[service] = Route(member: member, expiry: now + Self.routeLifetime)
    }
    return member
  }

  private func send(
    _ message: AddressedMessage, to member: KnownProcess, until deadline: ContinuousClock.Instant?
  ) async throws -> MessagePayload {
    do {
      let response = try await self.directory.peers.forward(to: member) {
        let timeLeft = deadline.map { $0 - .now }
        if let timeLeft, timeLeft <= .zero { throw MessageError.expired }
        return message.forwardRequest(timeLeft: timeLeft)
      }
      return try MessagePayload(FastPayload(response.payload))
    } catch {
      try Task.checkCancellation()
      throw error as? MessageError ?? MessageError(StatusDetails(describing: error), from: member.path)
    }
  }
}

extension MessageError {
  /// Converts the error of a forwarded message. After an unknown error, the message may have been handled.
  fileprivate init(_ status: StatusDetails, from member: TreePath) {
    switch status.reason {
    case "NO_SUCH_SERVICE": self = .noSuchService
    case "NO_SUCH_ACTOR": self = .noSuchActor
    case "MAILBOX_FULL": self = .mailboxFull
    case "MESSAGE_REFUSED": self = .refused(status.metadata["refusal"] ?? "")
    // The member refuses this process, not the sender.
    case "PERMISSION_DENIED", "NOT_SERVING", "PARENT_UNREACHABLE", StatusDetails.notBegunReason:
      self = .unreachable(member)
    case _ where status.code == .unimplemented: self = .unreachable(member)
    default: self = status.code == .deadlineExceeded ? .expired : .stopped
    }
  }
}
