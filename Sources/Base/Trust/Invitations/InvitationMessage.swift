// SPDX-License-Identifier: Apache-2.0

/// A message from one side of an invitation to the other, with a proof that the sender knows the code. Processes
/// between the two forward it unchanged.
package struct InvitationMessage: Hashable, Sendable {
  package let content: [UInt8]
  package let proof: [UInt8]

  package init(content: [UInt8], proof: [UInt8]) {
    self.content = content
    self.proof = proof
  }

  /// The answer to a sender that has proved nothing.
  package static let empty = InvitationMessage(content: [], proof: [])
}

extension InvitationCode {
  /// Makes a message from `side`, with the proof that the sender knows the code.
  ///
  /// - Parameter question: the joiner's message that this one answers; nil for all messages of the joiner.
  package func message(_ content: [UInt8], by side: Side, answering question: [UInt8]? = nil) -> InvitationMessage {
    InvitationMessage(content: content, proof: self.proof(by: side, of: content, answering: question))
  }

  /// The content of a message, if it proves that `side` sent it and knows the code; otherwise nil.
  package func verifiedContent(of message: InvitationMessage, by side: Side, answering question: [UInt8]? = nil)
    -> [UInt8]?
  {
    let isProved = self.isProof(message.proof, by: side, of: message.content, answering: question)
    return isProved ? message.content : nil
  }
}
