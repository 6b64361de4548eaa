// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("The owner of the root directory")
struct RootOwnerTests {
  private let refusal = FilesystemError.sector(.lastOwner)

  @Test("The owner can go only after another person has got the root directory")
  func lastOwner() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      func give(to owner: String) async throws {
        var change = AttributeChange()
        change.owner = try TreePath(parsing: owner)
        _ = try await filesystem.setAttributes(TreePath.root, follow: true, change, filesystem.asOwner)
      }
      let owner = try await filesystem.knownOwners().rootOwner
      let bob = try domain.principal(.user, "/bob")
      for principal in [bob, try domain.device("pc", of: bob), try domain.principal(.process, "/program")] {
        try await filesystem.add(principal)
      }
      await #expect(throws: self.refusal) { try await filesystem.removeCredential("\(owner)") }
      await #expect(throws: self.refusal) {
        try await filesystem.add(domain.principal(.process, "\(owner)", serial: 2))
      }
      var commit = Commit()
      commit.removals = [try #require(filesystem.group.credentials.entry(owner)).fileID]
      await #expect(throws: SectorError.lastOwner) {
        try await filesystem.group.perform(commit, by: filesystem.identity)
      }
      for useless in ["/", "/nobody", "/bob@pc", "/program"] {
        await #expect(throws: self.refusal) { try await give(to: useless) }
      }
      try await give(to: "/bob")
      let asBob = OperationContext(caller: bob.credential.identity)
      try await filesystem.parts.removals.remove(owner, expecting: .credential, asBob)
      await #expect(throws: self.refusal) {
        try await filesystem.parts.removals.remove(bob.path, expecting: .credential, asBob)
      }
    }
  }

  @Test("Only the root key's order for this very credential makes an owner, and only once")
  func orders() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      func recover(_ owner: TestPrincipal, by key: SigningKey? = nil, signing bytes: [UInt8]? = nil) async throws {
        let signature = try (key ?? domain.authority.key).sign(
          Digest32(sha256: bytes ?? owner.file.bytes), purpose: .ownerRecovery)
        try await OwnerRecovery(credentials: filesystem.parts.credentials).recover(
          owner.file.bytes, signature: signature.bytes)
      }
      let (lost, new) = (try domain.makeAuthority(for: "/"), try domain.makeAuthority(for: "/"))
      let (first, second) = (try lost.principal(.user, "/boss"), try new.principal(.user, "/boss", serial: 2))
      await #expect(throws: FilesystemError.permissionDenied) { try await recover(first, by: lost.key) }
      await #expect(throws: FilesystemError.permissionDenied) { try await recover(first, signing: []) }
      let overProcess = try new.principal(.user, "\(filesystem.identity.path)", serial: 2)
      await #expect(throws: FilesystemError.alreadyExists) { try await recover(overProcess) }
      for owner in [first, second, second] { try await recover(owner) }
      await #expect(throws: FilesystemError.credentialNotNewer(than: 2)) { try await recover(first) }

      let (bob, asBoss) = (try new.principal(.user, "/bob").file, OperationContext(caller: .principal(second.path)))
      for file in [
        try lost.principal(.user, "/bob").file, try lost.makeAuthority(for: "/").principal(.user, "/bob").file,
        try lost.credentialFileReplacingClaims(of: bob, with: bob.claims),
      ] {
        await #expect(throws: FilesystemError.badCredential("RETIRED_AUTHORITY")) {
          try await filesystem.addCredential(file.bytes, asBoss)
        }
      }
      _ = try await filesystem.addCredential(bob.bytes, asBoss)

      let past = Validity(notBefore: .now - 200, notAfter: .now - 100)
      try await filesystem.parts.credentials.own.storeRenewal(
        new.principal(.user, "/boss", keys: second.keys, validity: past).credential)
      #expect(try !filesystem.isConfirmed(lost.principal(.user, "/boss", keys: second.keys).credential))
      #expect(filesystem.isConfirmed(second.credential))
    }
  }
}
