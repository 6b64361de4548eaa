// SPDX-License-Identifier: Apache-2.0

import Discovery
import Filesystem
import Foundation
import Testing
import Trust

@testable import Node
@testable import Relay

@Suite("Permission to host services at a process")
struct NodeMessagePermissionsTests {
  private struct Nobody: PrincipalValidator {
    func isAuthoritativeForCredential(_: TreePath) -> Bool { true }
    func confirms(_: VerifiedCredential) -> Bool { false }
  }

  private let authority: CertificateAuthority
  private let shout: Trust.Service

  init() throws {
    self.authority = try CertificateAuthority(newRoot: SigningKey(), at: .now)
    self.shout = try Service("shout")
  }

  private func credential(_ path: String, _ kind: VerifiedCredential.PrincipalKind = .process) throws
    -> VerifiedCredential
  {
    let chain = try self.authority.issueCredential(
      kind, at: TreePath(parsing: path), key: SigningKey().verifyingKey,
      validity: Validity(from: .now, lifetime: .seconds(3_600)))
    return try ChainVerifier(root: self.authority.root).verify(chain, at: Date())
  }

  @Test("A program may host a service with its mark in the process's directory, as may the owners")
  func marks() async throws {
    let marked = try self.credential("/site/program")
    let other = try self.credential("/site/other")
    let elsewhere = try self.credential("/program")
    let site = try TreePath(parsing: "/site")
    let owners = HomeAndRootOwners(home: try TreePath(parsing: "/ann"), root: try TreePath(parsing: "/owner"))
    let judge = MessageRelayServiceHandler.MessagePermissions(
      Nobody(), home: site, operators: Operators(home: site) { () async throws(FilesystemError) in owners },
      marks: { [shout] path in
        path == other.path ? [] : path == marked.path || path == elsewhere.path ? [shout] : nil
      })
    #expect(try await judge.mayHost(marked, self.shout))
    #expect(try await !judge.mayHost(marked, try Service("whisper")))
    #expect(try await !judge.mayHost(other, self.shout))
    // This process is an operator, because it is above `/site`, but not an owner.
    #expect(try await !judge.mayHost(elsewhere, self.shout))
    #expect(try await !judge.mayHost(try self.credential("/site/unknown"), self.shout))
    #expect(!judge.confirms(marked))
    for name in ["/ann", "/owner"] {
      #expect(try await judge.mayHost(try self.credential(name, .user), self.shout))
    }
    // Only the owner of the domain may use the reserve.
    #expect(judge.mayUseReserve(try self.credential("/owner", .user)))
    #expect(!judge.mayUseReserve(try self.credential("/ann", .user)))
  }

  @Test("A permission is unknown, not lost, while the cluster with the credential file cannot be reached")
  func unknownMarks() async throws {
    struct Gateway: PrincipalValidator {
      func isAuthoritativeForCredential(_: TreePath) -> Bool { false }
      func confirms(_: VerifiedCredential) -> Bool { true }
    }
    let site = try TreePath(parsing: "/site")
    let owners = HomeAndRootOwners(home: try TreePath(parsing: "/ann"), root: try TreePath(parsing: "/owner"))
    let judge = MessageRelayServiceHandler.MessagePermissions(
      Gateway(), home: site, operators: Operators(home: site) { () async throws(FilesystemError) in owners },
      marks: { _ in nil })
    let program = try self.credential("/site/program")
    await #expect(throws: FilesystemError.parentUnreachable) { try await judge.mayHost(program, self.shout) }
    // Only credentials in the process's directory can have marks that count.
    #expect(try await !judge.mayHost(try self.credential("/program"), self.shout))
    #expect(try await judge.mayHost(try self.credential("/ann", .user), self.shout))
  }
}
