// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf
package import Trust

/// The side of the inviter, without connections and clocks: it receives messages of callers that may have the code, and
/// decides what to do next.
///
/// A caller that proves to have the code learns the domain. The first one that requests a credential gets it. Only a
/// caller with the same keys can request it again, in case the answer was lost.
package struct InvitationHost: Sendable {
  /// The next action.
  package enum NextAction: Sendable {
    case answer(InvitationMessage)
    /// Issue a credential for this request, then call ``issued(_:)`` or ``refused(_:)``.
    case issue(request: String)
    /// Send this answer. The invitation is complete.
    case finish(InvitationMessage)
    /// End the invitation, because a caller without the code keeps trying.
    case withdraw
  }

  /// The maximum number of messages without a valid proof that are ignored. Their sender must know the invitation's id,
  /// which is only known to callers with the code and to attackers between the two sides.
  package static let unprovenMessagesMax = 5

  private let code: InvitationCode
  private let introduction: Blocktree_V1_InvitationIntroduction
  private let domain: String
  private var unprovenMessageCount = 0
  /// The message that is being answered.
  private var messageToAnswer: [UInt8] = []
  /// The key of the caller that requested the credential. Requests with another key are refused.
  private var joiner: VerifyingKey?
  private var package: Blocktree_V1_JoinPackage?

  package init(
    _ code: InvitationCode, root: RootCertificate, path: String, isProcess: Bool, meetingPoint: String
  ) {
    self.code = code
    self.domain = root.domain.description
    self.introduction = .with {
      $0.rootCertificate = Data(root.der)
      $0.path = path
      $0.isProcess = isProcess
      $0.meetingPoint = meetingPoint
    }
  }

  /// Whether a caller has requested the credential.
  package var hasCredentialRequest: Bool { self.joiner != nil }

  /// Handles a message from a caller.
  package mutating func received(_ message: InvitationMessage) -> NextAction {
    guard let content = self.code.verifiedContent(of: message, by: .joiner) else {
      self.unprovenMessageCount += 1
      return self.unprovenMessageCount > Self.unprovenMessagesMax ? .withdraw : .answer(.empty)
    }
    self.messageToAnswer = content
    switch (try? Blocktree_V1_JoinerStatement(serializedBytes: content))?.statement {
    case .greeting: return .answer(self.authenticatedMessage(.introduction(self.introduction)))
    case .application(let application) where application.domain == self.domain:
      guard let request = try? CredentialRequest(pemRepresentation: application.credentialRequest) else {
        return .answer(self.refusal("the request is damaged"))
      }
      guard self.joiner ?? request.verifyingKey == request.verifyingKey else {
        return .answer(self.refusal("the code was used already"))
      }
      self.joiner = request.verifyingKey
      if let package { return .answer(self.authenticatedMessage(.joinPackage(package))) }
      return .issue(request: application.credentialRequest)
    case .receipt(let receipt) where receipt.domain == self.domain && self.package != nil:
      return .finish(self.authenticatedMessage(.farewell(.init())))
    default:
      return .answer(self.refusal("it does not understand this; do both machines run the same release?"))
    }
  }

  /// Returns the answer after the credential was issued.
  package mutating func issued(_ package: JoinPackage) throws -> InvitationMessage {
    let message = try package.message
    self.package = message
    return self.authenticatedMessage(.joinPackage(message))
  }

  /// Returns the answer if no credential was issued. This type then accepts another request, but
  /// ``Client/invite(_:opened:)`` ends the invitation.
  ///
  /// - Parameter why: a text for people.
  package mutating func refused(_ why: String) -> InvitationMessage {
    self.joiner = nil
    return self.refusal(why)
  }

  private func refusal(_ why: String) -> InvitationMessage {
    self.authenticatedMessage(.refusal(.with { $0.message = why }))
  }

  private func authenticatedMessage(_ statement: Blocktree_V1_InviterStatement.OneOf_Statement) -> InvitationMessage {
    // Our own messages can always be serialized. An empty answer would have no valid proof.
    guard
      let content = try? Blocktree_V1_InviterStatement.with({ $0.statement = statement }).serializedBytes() as [UInt8]
    else { return .empty }
    return self.code.message(content, by: .inviter, answering: self.messageToAnswer)
  }
}
