// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("The key of a directory above a delegated one", .timeLimit(.minutes(15)))
struct KeyAboveSiteTests {
  @Test("The key gives the same access as in a directory that is not delegated", arguments: [false, true])
  func sameAccess(mayPass: Bool) async throws {
    try await DelegatedSite.with { site in
      let (root, below) = (site.rootFilesystem, site.siteFilesystem)
      let bob = try site.domain.principal(.user, "/bob")
      let request = OperationContext(caller: bob.credential.identity)
      try await root.add(bob)
      try await root.makeDirectory("/plain")
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o700)
      _ = try await root.setAttributes(path("/"), follow: true, change, root.asOwner)
      _ = try await root.grantPermission(
        path("/"), to: .principal(path("/bob")), mayPass ? [.read, .execute] : .read, withKey: true, root.asOwner)
      try await below.refreshAncestors()

      for (filesystem, file) in [(root, "/plain/file"), (below, "/site/file")] {
        try await filesystem.put(file, [1], mode: 0o666)
        _ = try? await filesystem.write([2], to: path(file), at: 0, request)
        #expect(try await filesystem.get(file, as: request.caller) == (mayPass ? [2] : [1]), "\(file)")
        let decision = try await filesystem.parts.discovery.mayQueryProcesses(path(file), by: request.caller)
        #expect(decision.isPermitted, "\(file)")
      }
    }
  }
}
