// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Removing a credential")
struct CredentialRemovalTests {
  @Test("Only a removal that expects a credential takes one, and each refusal names the command")
  func onlyOnRequest() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let bob = try domain.principal(.user, "/bob")
      for principal in [bob, try domain.device("pc", of: bob), try domain.principal(.process, "/program")] {
        try await filesystem.add(principal)
      }
      try await filesystem.put("/file", [1])
      let commands = [("/bob@pc", "user remove --device"), ("/bob", "user remove"), ("/program", "node remove")]
      for (name, command) in commands {
        for attempt in 0..<6 {
          let error = await #expect(throws: FilesystemError.self) {
            switch attempt {
            case 0: _ = try await filesystem.remove(path(name), expecting: .file, filesystem.asOwner)
            case 1: _ = try await filesystem.remove(path(name), expecting: .unchanged(.any), filesystem.asOwner)
            case 2:
              _ = try await filesystem.remove(path(name), expecting: .any, keeping: .withContents, filesystem.asOwner)
            case 3: _ = try await filesystem.move("/file", to: name)
            case 4: _ = try await filesystem.move(name, to: "/other")
            default: _ = try await filesystem.put(name, [2])
            }
          }
          guard case .isCredential(let holder)? = error else {
            Issue.record("\(name), attempt \(attempt): \(String(describing: error))")
            continue
          }
          #expect(holder.refusalMessage.hasSuffix("only 'btrpc \(command)' removes it."))
        }
        try await filesystem.removeCredential(name)
        #expect(try await !filesystem.names("/").contains(String(name.dropFirst())))
      }
      await #expect(throws: FilesystemError.wrongType) { try await filesystem.removeCredential("/file") }
    }
  }
}
