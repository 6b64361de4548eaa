// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import SwiftProtobuf
import TestDomains
import Testing
import Trust

@testable import ClientFixtures

@Suite("The inviting side of an invitation")
struct InvitationHostTests {
  private typealias Said = Blocktree_V1_JoinerStatement.OneOf_Statement

  private let domain: TestDomain
  private let code = InvitationCode()
  private var host: InvitationHost

  init() throws {
    self.domain = try TestDomain()
    self.host = InvitationHost(
      self.code, root: self.domain.root, path: "/ann", isProcess: false, meetingPoint: "/node1")
  }

  private func message(_ statement: Said, code: InvitationCode? = nil) throws -> InvitationMessage {
    let content: [UInt8] = try Blocktree_V1_JoinerStatement.with { $0.statement = statement }.serializedBytes()
    return (code ?? self.code).message(content, by: .joiner)
  }

  private func application(_ keys: PrincipalKeys, domain: String? = nil) throws -> Said {
    let request = try CredentialRequest(keys: keys, issuedAtMilliseconds: 1).pemRepresentation
    return .application(
      .with {
        $0.credentialRequest = request
        $0.domain = domain ?? self.domain.root.domain.description
      })
  }

  private func package(for keys: PrincipalKeys) throws -> JoinPackage {
    let person = try self.domain.principal(.user, "/ann", keys: keys)
    return try JoinPackage(root: self.domain.root, credential: person.file, processes: [])
  }

  /// Returns the answer's content, if its proof is valid.
  private func answer(
    _ step: InvitationHost.NextAction, to question: InvitationMessage
  ) throws -> Blocktree_V1_InviterStatement.OneOf_Statement? {
    guard case .answer(let message) = step else { return nil }
    return try self.statement(message, to: question)
  }

  private func statement(
    _ message: InvitationMessage, to question: InvitationMessage
  ) throws -> Blocktree_V1_InviterStatement.OneOf_Statement? {
    guard let content = self.code.verifiedContent(of: message, by: .inviter, answering: question.content) else {
      return nil
    }
    return try Blocktree_V1_InviterStatement(serializedBytes: content).statement
  }

  private func isRefusal(_ statement: Blocktree_V1_InviterStatement.OneOf_Statement?) -> Bool {
    if case .refusal? = statement { true } else { false }
  }

  @Test("A holder of the code sees the domain, and the first applicant gets a credential")
  mutating func joining() throws {
    let greeting = try self.message(.greeting(.with { $0.nonce = Data([1]) }))
    guard case .introduction(let shown)? = try self.answer(self.host.received(greeting), to: greeting) else {
      Issue.record("should be an introduction")
      return
    }
    #expect(Array(shown.rootCertificate) == self.domain.root.der && shown.path == "/ann" && !shown.isProcess)
    #expect(!self.host.hasCredentialRequest)

    let keys = PrincipalKeys()
    let application = try self.message(try self.application(keys))
    guard case .issue(let request) = self.host.received(application) else {
      Issue.record("should issue a credential")
      return
    }
    #expect(try CredentialRequest(pemRepresentation: request).verifyingKey == keys.signing.verifyingKey)
    #expect(self.host.hasCredentialRequest)
    let package = try self.package(for: keys)
    let issued = try self.statement(try self.host.issued(package), to: application)
    #expect(issued == .joinPackage(try Blocktree_V1_JoinPackage(serializedBytes: Self.bytes(of: package))))

    // The answer was lost, so the applicant repeats the request.
    let again = try self.message(try self.application(keys))
    #expect(try self.answer(self.host.received(again), to: again) == issued)

    let receipt = try self.message(.receipt(.with { $0.domain = self.domain.root.domain.description }))
    guard case .finish(let farewell) = self.host.received(receipt) else {
      Issue.record("should be the end")
      return
    }
    #expect(try self.statement(farewell, to: receipt) == .farewell(.init()))
  }

  private static func bytes(of package: JoinPackage) throws -> Data {
    let lines = package.pemRepresentation.split(separator: "\n").filter { !$0.hasPrefix("-----") }
    return try #require(Data(base64Encoded: lines.joined()))
  }

  @Test("A code admits one applicant, even if several apply at the same time")
  mutating func once() throws {
    let first = try self.message(try self.application(PrincipalKeys()))
    guard case .issue = self.host.received(first) else {
      Issue.record("should issue a credential")
      return
    }
    let second = try self.message(try self.application(PrincipalKeys()))
    #expect(self.isRefusal(try self.answer(self.host.received(second), to: second)))
  }

  @Test("An applicant that got no credential can try again")
  mutating func refusal() throws {
    let application = try self.message(try self.application(PrincipalKeys()))
    _ = self.host.received(application)
    #expect(try self.statement(self.host.refused("no"), to: application) == .refusal(.with { $0.message = "no" }))
    let other = try self.message(try self.application(PrincipalKeys()))
    guard case .issue = self.host.received(other) else {
      Issue.record("should issue a credential")
      return
    }
  }

  @Test("A caller without the code learns nothing, and repeated attempts withdraw the invitation")
  mutating func guessing() throws {
    let guess = try self.message(.greeting(.with { $0.nonce = Data([1]) }), code: InvitationCode())
    for _ in 0..<InvitationHost.unprovenMessagesMax {
      guard case .answer(.empty) = self.host.received(guess) else {
        Issue.record("should be passed over")
        return
      }
    }
    guard case .withdraw = self.host.received(guess) else {
      Issue.record("should be the end")
      return
    }
  }

  @Test("Messages for another domain, out of order, damaged or unknown are refused")
  mutating func nonsense() throws {
    let foreign = try TestDomain().root.domain.description
    for statement in [
      try self.application(PrincipalKeys(), domain: foreign),
      .application(.with { $0.domain = self.domain.root.domain.description }),
      .receipt(.with { $0.domain = self.domain.root.domain.description }),
    ] {
      let message = try self.message(statement)
      #expect(self.isRefusal(try self.answer(self.host.received(message), to: message)))
    }
    for content in [[], [0xff, 0xff]] as [[UInt8]] {
      let message = self.code.message(content, by: .joiner)
      #expect(self.isRefusal(try self.answer(self.host.received(message), to: message)))
    }
    #expect(!self.host.hasCredentialRequest)
  }
}
