// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import NIOPosix
internal import Support
internal import SwiftProtobuf
internal import Transport
package import Trust

/// The side that joins. It has a code and an address, but does not know the domain yet.
///
/// The first question goes to any process at the address. Its answer is authenticated with the code, and contains the
/// domain's root certificate. From then on, this side talks only to a process that has proved that it belongs to the
/// domain, like every other client. An attacker in between can relay the first answer, but nothing more.
package struct InvitationJoiner: Sendable {
  /// The domain of the inviter, and the offered credential.
  package struct Introduction: Sendable {
    package let root: RootCertificate
    /// The path of the credential that will be issued.
    package let path: TreePath
    package let isProcess: Bool
    /// The path of the process that relays the messages.
    let meetingPoint: TreePath
    /// The address of this machine on its connection to the meeting point.
    package let localHostAddress: String?
  }

  private static let nonceByteCount = 32
  private static let confirmationAttemptsMax = 3

  private static let connectTimeout = Duration.seconds(10)
  /// The timeout for an answer, which includes issuing the credential.
  private static let answerTimeout = Duration.seconds(60)

  private let ticket: InvitationTicket

  package init(_ ticket: InvitationTicket) { self.ticket = ticket }

  private var address: NetworkAddress { self.ticket.address }

  // MARK: Steps

  /// Asks for the domain and the offered credential.
  ///
  /// - Throws: `InvitationError`.
  package func introduction() async throws -> Introduction {
    var random = SystemRandomNumberGenerator()
    let nonce = (0..<Self.nonceByteCount).map { _ in random.next() as UInt8 }
    let question = try Self.content(.greeting(.with { $0.nonce = Data(nonce) }))
    let answer: Blocktree_V1_JoinResponse = try await self.convertingErrors { [address] in
      // Limit the time, because an unknown server may accept the connection and never answer.
      try await withTimeout(
        Self.connectTimeout + Self.answerTimeout,
        throwing: InvitationError.unreachable(address, "no answer came in time")
      ) {
        try await UnverifiedConnection.withClient(
          address, group: MultiThreadedEventLoopGroup.singleton, within: Self.connectTimeout
        ) { client in
          try await Blocktree_V1_InvitationService.Client(wrapping: client).join(self.authenticatedRequest(question))
        }
      }
    }
    guard case .introduction(let shown) = try self.verifiedStatement(answer, answering: question),
      let root = try? RootCertificate(der: Array(shown.rootCertificate)),
      let path = try? TreePath(parsing: shown.path), let meetingPoint = try? TreePath(parsing: shown.meetingPoint)
    else { throw InvitationError.unproved(self.address) }
    let localHostAddress = try await self.withConnection(root, meetingPoint) { $0.localAddress?.host }
    return Introduction(
      root: root, path: path, isProcess: shown.isProcess, meetingPoint: meetingPoint, localHostAddress: localHostAddress
    )
  }

  /// Requests the credential. After a lost answer, this can be called again with the same keys.
  ///
  /// - Parameter request: the credential request in PEM.
  /// - Throws: `InvitationError`.
  package func join(_ introduction: Introduction, request: String) async throws -> JoinPackage {
    let question = try Self.content(
      .application(
        .with {
          $0.credentialRequest = request
          $0.domain = introduction.root.domain.description
        }))
    guard case .joinPackage(let message) = try await self.ask(question, introduction),
      let package = try? JoinPackage(message), package.root.verifyingKey == introduction.root.verifyingKey
    else { throw InvitationError.unproved(self.address) }
    return package
  }

  /// Tells the inviter that everything is stored, so that it need not wait. This side has joined even if the message
  /// does not arrive.
  package func reportJoined(_ introduction: Introduction) async {
    guard let question = try? Self.content(.receipt(.with { $0.domain = introduction.root.domain.description })) else {
      return
    }
    for _ in 0..<Self.confirmationAttemptsMax where !Task.isCancelled {
      do {
        _ = try await self.ask(question, introduction)
        return
      } catch InvitationError.notOpen {
        return
      } catch {
        try? await Task.sleep(for: .seconds(1))
      }
    }
  }

  // MARK: Messages

  private func ask(
    _ question: [UInt8], _ introduction: Introduction
  ) async throws -> Blocktree_V1_InviterStatement.OneOf_Statement {
    let answer = try await self.withConnection(introduction.root, introduction.meetingPoint) { connection in
      var options = CallOptions.defaults
      options.timeout = Self.answerTimeout
      return try await Blocktree_V1_InvitationService.Client(wrapping: connection.client)
        .join(self.authenticatedRequest(question), options: options)
    }
    return try self.verifiedStatement(answer, answering: question)
  }

  /// Runs `body` with a connection to the meeting point, which must belong to the domain.
  private func withConnection<Result: Sendable>(
    _ root: RootCertificate, _ meetingPoint: TreePath,
    _ body: @escaping @Sendable (NodeConnection) async throws -> Result
  ) async throws -> Result {
    try await self.convertingErrors {
      let security = try TransportSecurity(root: root, identity: nil)
      let dialer = Dialer(security, group: MultiThreadedEventLoopGroup.singleton)
      return try await dialer.withConnection(to: self.address, expecting: meetingPoint, body)
    }
  }

  private func authenticatedRequest(_ question: [UInt8]) -> Blocktree_V1_JoinRequest {
    let message = self.ticket.code.message(question, by: .joiner)
    return .with {
      $0.invitation = Data(self.ticket.code.id)
      $0.message.content = Data(message.content)
      $0.message.proof = Data(message.proof)
    }
  }

  /// The statement of the inviter, after its proof was verified.
  private func verifiedStatement(
    _ answer: Blocktree_V1_JoinResponse, answering question: [UInt8]
  ) throws(InvitationError) -> Blocktree_V1_InviterStatement.OneOf_Statement {
    let message = InvitationMessage(content: Array(answer.message.content), proof: Array(answer.message.proof))
    guard let content = self.ticket.code.verifiedContent(of: message, by: .inviter, answering: question),
      let statement = (try? Blocktree_V1_InviterStatement(serializedBytes: content))?.statement
    else { throw .unproved(self.address) }
    if case .refusal(let refusal) = statement { throw .refused(refusal.message) }
    return statement
  }

  private static func content(_ statement: Blocktree_V1_JoinerStatement.OneOf_Statement) throws -> [UInt8] {
    try Blocktree_V1_JoinerStatement.with { $0.statement = statement }.serializedBytes()
  }

  /// Runs `body`, and converts its errors to `InvitationError`.
  private func convertingErrors<Result>(_ body: () async throws -> Result) async throws -> Result {
    do {
      return try await body()
    } catch let error as InvitationError {
      throw error
    } catch let error as ConnectionError {
      throw InvitationError(error, at: self.address)
    } catch {
      let error = try BlocktreeError(thrown: error)
      switch error.code {
      case .permissionDenied: throw InvitationError.notOpen(self.address)
      case .unimplemented: throw InvitationError.notInCluster(self.address)
      default: throw InvitationError.unreachable(self.address, error.message)
      }
    }
  }
}
