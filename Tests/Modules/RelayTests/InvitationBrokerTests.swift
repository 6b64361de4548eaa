// SPDX-License-Identifier: Apache-2.0

import Relay
import Synchronization
import TestDomains
import Testing
import Trust

@Suite("Passing on messages of an invitation")
struct InvitationBrokerTests {
  private static let id = [UInt8](repeating: 7, count: 16)

  private static func message(_ byte: UInt8) -> InvitationMessage { .init(content: [byte], proof: [byte]) }

  /// Answers each question with its own message.
  private static func echo(_ invitation: InvitationBroker.Invitation) async {
    for await question in invitation.questions { invitation.answer(question.call, question.message) }
  }

  @Test("Questions reach the inviting side, and answers return")
  func passing() async throws {
    let invitationBroker = InvitationBroker()
    let invitation = try invitationBroker.open(Self.id, for: path("/ann"))
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await Self.echo(invitation) }
      for byte in [1, 2, 3] as [UInt8] {
        #expect(try await invitationBroker.ask(Self.id, Self.message(byte)) == Self.message(byte))
      }
      invitation.close()
      try await group.waitForAll()
    }
  }

  @Test("An unknown invitation cannot be distinguished from a closed or abandoned one")
  func closed() async throws {
    let invitationBroker = InvitationBroker()
    await #expect(throws: MessageError.permissionDenied) { try await invitationBroker.ask(Self.id, .empty) }
    try invitationBroker.open(Self.id, for: path("/ann")).close()
    await #expect(throws: MessageError.permissionDenied) { try await invitationBroker.ask(Self.id, .empty) }
    do { _ = try invitationBroker.open(Self.id, for: path("/ann")) }
    await #expect(throws: MessageError.permissionDenied) { try await invitationBroker.ask(Self.id, .empty) }
  }

  @Test("A waiting caller learns that the invitation was withdrawn")
  func withdrawn() async throws {
    let invitationBroker = InvitationBroker()
    let invitation = try invitationBroker.open(Self.id, for: path("/ann"))
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        await #expect(throws: MessageError.permissionDenied) { try await invitationBroker.ask(Self.id, .empty) }
      }
      for await _ in invitation.questions {
        invitation.close()
      }
      try await group.waitForAll()
    }
  }

  @Test("Calls for an invitation are limited in total, at a time, and in duration")
  func limits() async throws {
    var limits = InvitationBroker.Limits()
    (limits.callsMax, limits.concurrentCallsPerInvitationMax, limits.answerTimeout) = (3, 1, .milliseconds(1))
    let invitationBroker = InvitationBroker(limits)
    let invitation = try invitationBroker.open(Self.id, for: path("/ann"))
    for _ in 0..<3 { await #expect(throws: MessageError.expired) { try await invitationBroker.ask(Self.id, .empty) } }
    await #expect(throws: MessageError.limitReached("calls", limit: 3)) {
      try await invitationBroker.ask(Self.id, .empty)
    }
    withExtendedLifetime(invitation) {}

    limits.answerTimeout = .seconds(600)
    let other = InvitationBroker(limits)
    let busy = try other.open(Self.id, for: path("/ann"))
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { _ = try? await other.ask(Self.id, .empty) }
      for await _ in busy.questions { break }
      await #expect(throws: MessageError.mailboxFull) { try await other.ask(Self.id, .empty) }
      busy.close()
      try await group.waitForAll()
    }
  }

  @Test("The number of invitations is limited, principals share it, and ids are unique")
  func places() throws {
    var limits = InvitationBroker.Limits()
    (limits.openMax, limits.openInvitationsPerPrincipalMax) = (16, 2)
    let invitationBroker = InvitationBroker(limits)
    func open(_ byte: UInt8, _ principal: String) throws -> InvitationBroker.Invitation {
      try invitationBroker.open([byte], for: path(principal))
    }
    var held = [try open(1, "/ann"), try open(2, "/ann")]
    #expect(throws: MessageError.limitReached("invitations", limit: 16)) { try open(3, "/ann") }
    #expect(throws: MessageError.invalid(field: "id")) { try open(1, "/bob") }
    held.append(try open(3, "/bob"))
    held.removeFirst()
    held.append(try open(4, "/ann"))
    #expect(held.count == 3)
  }
}
