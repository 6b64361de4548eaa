// SPDX-License-Identifier: Apache-2.0

package import Transport
package import Trust

/// The reason why an invitation failed, for the inviter or the joiner. The description says in one line what is wrong
/// and what to do.
package enum InvitationError: Error, Hashable, Sendable {
  /// The meeting point has no open invitation for this code.
  case notOpen(NetworkAddress)
  /// The node at the address does not offer the service, because it is not a member of its cluster yet.
  case notInCluster(NetworkAddress)
  /// The address cannot be reached, for the given reason.
  case unreachable(NetworkAddress, String)
  /// The node at this path needs an upgrade.
  case olderRelease(String)
  /// The certificate of the process has expired or is not valid yet, as the text explains. The clock of one of the two
  /// machines may be wrong.
  case wrongClock(NetworkAddress, String)
  /// The answer does not come from a sender that has the code.
  case unproved(NetworkAddress)
  /// The inviter belongs to this domain, but the process that relays its messages does not, for the given reason.
  case untrustedMeetingPoint(NetworkAddress, String)
  /// The code is for a process and a person tried to join, or the other way round.
  case otherKind(isProcess: Bool)
  /// No credential was issued, for the given reason.
  case refused(String)
  /// The connection to the meeting point failed.
  case interrupted
  /// The code was not used in time.
  case expired
  /// A credential was issued for this path, but the other side has not confirmed that it arrived.
  case unconfirmed(String)
  /// A caller without the code has tried too often to use the invitation.
  case attacked
  /// No reachable node offers the service.
  case noMeetingPoint
}

extension InvitationError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .notOpen(let address):
      "this code is not valid at \(address): it was used, withdrawn, or has expired; ask for a new one"
    case .notInCluster(let address):
      "the node at \(address) cannot connect the two machines: it is not in its cluster yet; wait, or have the "
        + "code made at another node"
    case .unreachable(let address, let why):
      "cannot reach \(address): \(why); is the node running there, and does its firewall let this machine in?"
    case .olderRelease(let node): "\(node) runs an older release of Blocktree; upgrade it"
    case .wrongClock(let address, let why):
      "the certificate of the node at \(address) cannot be used: \(why); the code stays valid"
    case .unproved(let address):
      "the other side at \(address) does not know the code, so this machine did not join; ask for a new code"
    case .untrustedMeetingPoint(let address, let why):
      "\(address) is not a node of the domain (\(why)), so this machine did not join; the connection may be "
        + "intercepted"
    case .otherKind(isProcess: true): "this code is for a node: use it with 'btnode setup'"
    case .otherKind(isProcess: false): "this code is for a user: use it with 'btrpc setup'"
    case .refused(let why): "the inviting machine refused to issue a credential: \(why)"
    case .interrupted:
      "the node that connects the two machines has stopped, or cannot be reached any more; the code is invalid "
        + "now: make another one"
    case .expired: "the code has expired, and no machine has joined with it; make another one"
    case .unconfirmed(let path):
      "\(path) has a credential, but has not confirmed receiving it; if the other machine has not joined, "
        + "invite it again with --replace"
    case .attacked:
      "the invitation was withdrawn, as a machine tried to join with a wrong code; make another one"
    case .noMeetingPoint:
      "the node cannot connect the two machines, as it is not in its cluster yet: wait, or name another "
        + "one with --address; or carry files, see 'btrpc node add --help'"
    }
  }
}

extension InvitationError {
  /// Converts the error of a connection to the meeting point.
  package init(_ error: ConnectionError, at address: NetworkAddress) {
    self =
      switch error {
      case .unreachable(_, let failure): .unreachable(address, failure.text)
      case .olderRelease(let node): .olderRelease("\(node)")
      // A wrong clock is enough to cause this. It does not prove an attack.
      case .untrustedPeer(.notYetValid): .wrongClock(address, TrustError.notYetValid.sentence)
      case .untrustedPeer(.expired):
        .wrongClock(address, "it has expired, or the clock of this machine is ahead")
      case .untrustedPeer, .unexpectedPeer: .untrustedMeetingPoint(address, "\(error)")
      default: .unreachable(address, "\(error)")
      }
  }
}
