// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Credentials that must be new")
struct NewCredentialTests {
  @Test("If two people add the same user at once, one succeeds, and that credential stays")
  func race() async throws {
    try await InProcessDomain.withTwoFilesystems { domain, one, other in
      for round in 1...10 {
        let user = "/user\(round)"
        let first = try domain.principal(.user, user, serial: 1).file.bytes
        let second = try domain.principal(.user, user, serial: 2).file.bytes
        async let isFirst: Bool = (try? await one.addCredential(first, one.asOwner, mustBeNew: true)) != nil
        async let isSecond: Bool = (try? await other.addCredential(second, other.asOwner, mustBeNew: true)) != nil
        let added = await (isFirst, isSecond)
        #expect(added.0 != added.1, "\(user)")
        #expect(one.group.credentials.entry(path(user))?.credential.claims.serial == (added.0 ? 1 : 2), "\(user)")
      }
    }
  }

  @Test("An existing name is refused, but not a repeated request")
  func repetition() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let session = try await filesystem.openSession(owner: path("/owner"))
      let request = OperationContext(
        caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
      let bob = try domain.principal(.user, "/bob", serial: 1).file.bytes
      let added = try await filesystem.addCredential(bob, request, mustBeNew: true)
      #expect(try await filesystem.addCredential(bob, request, mustBeNew: true).file.fileID == added.file.fileID)
      let next = try domain.principal(.user, "/bob", serial: 2).file.bytes
      await #expect(throws: FilesystemError.alreadyExists) {
        _ = try await filesystem.addCredential(next, filesystem.asOwner, mustBeNew: true)
      }
      _ = try await filesystem.addCredential(next, filesystem.asOwner)
      #expect(filesystem.group.credentials.entry(path("/bob"))?.credential.claims.serial == 2)
    }
  }
}
