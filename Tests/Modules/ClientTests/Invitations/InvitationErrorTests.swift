// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing
import Transport
import Trust

@Suite("Errors while joining by invitation")
struct InvitationErrorTests {
  @Test("The error mentions the clock or a man in the middle only where it is the cause")
  func causes() throws {
    let address = try NetworkAddress(parsing: "10.0.0.1:7777")
    func text(_ error: TrustError) -> String { "\(InvitationError(.untrustedPeer(error), at: address))" }
    #expect(text(.notYetValid).contains("set the clock if it is behind"))
    #expect(text(.expired).contains("the clock of this machine is ahead"))
    #expect(text(.foreignDomain).contains("the connection may be intercepted"))
    #expect("\(InvitationError(.unreachable(address, .timeout), at: address))".contains("does its firewall"))
  }
}
