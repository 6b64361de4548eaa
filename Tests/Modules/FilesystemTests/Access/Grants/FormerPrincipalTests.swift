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

@Suite("Removed principals")
struct FormerPrincipalTests {
  @Test("A removed credential and all earlier ones stay refused, and one issued later is accepted")
  func comesBack() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let bob = try domain.principal(.user, "/bob", serial: 20)
      try await filesystem.add(bob)
      try await filesystem.removeCredential("/bob")
      for serial: UInt64 in [20, 3] {
        let old = serial == 20 ? bob : try domain.principal(.user, "/bob", serial: serial)
        await #expect(throws: FilesystemError.sector(.credentialOutdated(path("/bob"), refused: 20))) {
          try await filesystem.add(old)
        }
      }
      #expect(try await !filesystem.names("/").contains("bob"))
      let new = try domain.principal(.user, "/bob", serial: 21)
      try await filesystem.add(new)
      #expect(filesystem.group.credentials.entry(path("/bob"))?.credential.claims.serial == 21)
      // The error names the serial that a newer credential must exceed.
      await #expect(throws: FilesystemError.credentialNotNewer(than: 21)) {
        try await filesystem.add(domain.principal(.user, "/bob", keys: new.keys, serial: 21))
      }
    }
  }

  @Test("A new person gets a removed user's path only on explicit request")
  func formerPath() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let keys = PrincipalKeys()
      try await filesystem.add(domain.principal(.user, "/bob", keys: keys, serial: 2))
      try await filesystem.removeCredential("/bob")
      let new = try domain.principal(.user, "/bob", serial: 3)
      await #expect {
        try await filesystem.addCredential(new.file.bytes, filesystem.asOwner, refusesFormerPath: true)
      } throws: {
        if case FilesystemError.formerPrincipal(let removed) = $0 {
          abs(presentTime() - removed) < 60_000_000_000
        } else {
          false
        }
      }
      // A caller without permission learns nothing about the former user.
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.addCredential(
          new.file.bytes, OperationContext(caller: .principal(path("/eve"))), refusesFormerPath: true)
      }
      // The same person and a process need no confirmation.
      let same = try domain.principal(.user, "/bob", keys: keys, serial: 4)
      _ = try await filesystem.addCredential(same.file.bytes, filesystem.asOwner, refusesFormerPath: true)
      try await filesystem.removeCredential("/bob")
      let process = try domain.principal(.process, "/bob", services: [.sector], serial: 5)
      _ = try await filesystem.addCredential(process.file.bytes, filesystem.asOwner, refusesFormerPath: true)
      try await filesystem.removeCredential("/bob")
      // The last holder of the path was a process, so a new person needs no confirmation.
      let next = try domain.principal(.user, "/bob", serial: 6)
      _ = try await filesystem.addCredential(next.file.bytes, filesystem.asOwner, refusesFormerPath: true)
      try await filesystem.removeCredential("/bob")
      try await filesystem.add(domain.principal(.user, "/bob", serial: 7))
    }
  }

  @Test("Replaced keys open nothing written later, for persons and processes")
  func replacedKeys() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await filesystem.makeDirectory("/docs")
      try await filesystem.put("/docs/a", Array("text".utf8))
      for (name, services) in [("/bob", [Service]()), ("/node2", [.sector, .filesystem])] {
        let (old, new) = (PrincipalKeys(), PrincipalKeys())
        let kind: VerifiedCredential.PrincipalKind = services.isEmpty ? .user : .process
        try await filesystem.add(domain.principal(kind, name, services: services, keys: old, serial: 2))
        _ = try await filesystem.grantPermission(
          path("/docs"), to: .principal(path(name)), [.read, .execute], withKey: true, filesystem.asOwner)
        let epoch = try await filesystem.record("/docs").content.part.keyEpoch
        // Renewing a certificate keeps the key's access.
        try await filesystem.add(domain.principal(kind, name, services: services, keys: old, serial: 3))
        #expect(try await filesystem.record("/docs").attributes.part.readcaps.contains { $0.principal == path(name) })
        try await filesystem.add(domain.principal(kind, name, services: services, keys: new, serial: 4))
        for task in filesystem.tasks.unfinishedTasks { #expect(try await filesystem.rekey(task.record, task) == "") }
        let docs = try await filesystem.record("/docs")
        #expect(!docs.attributes.part.readcaps.contains { $0.principal == path(name) })
        #expect(docs.content.part.keyEpoch > epoch)
        let oldID = Digest32(sha256: old.agreement.publicKey.x963Representation)
        let newID = Digest32(sha256: new.agreement.publicKey.x963Representation)
        let root = try await filesystem.record("/").attributes.part.readcaps
        #expect(!root.contains { $0.recipientKeyID == oldID })
        #expect(root.contains { $0.recipientKeyID == newID } == !services.isEmpty)
        #expect(try await filesystem.get("/docs/a") == Array("text".utf8))
      }
    }
  }

  @Test("A principal that replaces its own credential reads on with its new keys only")
  func ownReplacement() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let owner = path("/owner")
      try await filesystem.makeDirectory("/docs")
      try await filesystem.put("/docs/a", Array("before".utf8))
      _ = try await filesystem.grantPermission(
        path("/docs"), to: .principal(owner), [.read, .execute], withKey: true, filesystem.asOwner)
      let renewed = try domain.principal(.user, "/owner", serial: 2)
      try await filesystem.add(renewed)
      let newID = Digest32(sha256: renewed.keys.agreement.publicKey.x963Representation)
      func readcaps(_ directory: String) async throws -> [Digest32] {
        try await filesystem.record(directory).attributes.part.readcaps.filter { $0.principal == owner }.map(
          \.recipientKeyID)
      }
      // The readcap of the credential's own directory is replaced at once.
      #expect(try await readcaps("/") == [newID])
      for task in filesystem.tasks.unfinishedTasks { #expect(try await filesystem.rekey(task.record, task) == "") }
      for directory in ["/", "/docs"] { #expect(try await readcaps(directory) == [newID], "\(directory)") }

      try await filesystem.put("/docs/a", Array("after".utf8))
      var (new, former) = (KeyHolder(renewed), KeyHolder(domain.person))
      for directory in ["/", "/docs"] {
        new.takeReadcap(of: try await filesystem.record(directory))
        former.takeReadcap(of: try await filesystem.record(directory))
      }
      #expect(!new.keys.isEmpty && former.keys.isEmpty)
      let file = try await filesystem.record("/docs/a").fileID
      let found = try await new.explore(.rootDirectory, in: filesystem.group)
      #expect(found[file]?.first?.starts(with: Array("after".utf8)) == true)

      // Replacing another person's credential does not pass on that person's keys.
      let other = OperationContext(caller: .principal(path("/eve")))
      var open = AttributeChange()
      open.mode = Mode(truncating: 0o777)
      _ = try await filesystem.setAttributes(path("/"), follow: false, open, filesystem.asOwner)
      let taken = try domain.principal(.user, "/owner", serial: 3)
      _ = try await filesystem.addCredential(taken.file.bytes, other)
      for task in filesystem.tasks.unfinishedTasks { #expect(try await filesystem.rekey(task.record, task) == "") }
      for directory in ["/", "/docs"] { #expect(try await readcaps(directory).isEmpty, "\(directory)") }
    }
  }

  @Test("Only callers with access to the directory can renew a credential")
  func closedDirectory() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let eve = OperationContext(caller: .principal(path("/eve")))
      try await filesystem.makeDirectory("/shut")
      try await filesystem.makeDirectory("/shut/people", mode: 0o777)
      let bob = try domain.principal(.user, "/shut/people/bob", serial: 1)
      try await filesystem.add(bob)
      var close = AttributeChange()
      close.mode = Mode(truncating: 0o700)
      _ = try await filesystem.setAttributes(path("/shut"), follow: false, close, filesystem.asOwner)
      for principal in [
        try domain.principal(.user, "/shut/people/bob", serial: 2),
        try domain.principal(.user, "/shut/people/new", serial: 2),
      ] {
        await #expect(throws: FilesystemError.permissionDenied) {
          try await filesystem.addCredential(principal.file.bytes, eve)
        }
        try await filesystem.add(principal)
      }
    }
  }

  @Test("An unauthorized removal fails and creates no task")
  func refusedRemoval() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await filesystem.add(domain.principal(.user, "/bob", serial: 2))
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.remove(
          path("/bob"), expecting: .credential, OperationContext(caller: .principal(path("/eve"))))
      }
      await #expect(throws: FilesystemError.self) { try await filesystem.removeCredential("/node1") }
      #expect(try filesystem.group.tasks.all().isEmpty)
      #expect(filesystem.group.credentials.entry(path("/bob")) != nil)
    }
  }

  @Test("A credential removed from a delegated directory stays refused after a drain")
  func drained() async throws {
    try await DelegatedSite.with { site in
      let (root, below) = (site.rootFilesystem, site.siteFilesystem)
      try await below.makeDirectory("/site/people")
      let bob = try site.domain.principal(.user, "/site/people/bob", serial: 7)
      let ann = try site.domain.principal(.user, "/site/people/ann", serial: 8)
      for person in [bob, ann] { try await below.add(person) }
      try await below.removeCredential("/site/people/bob")
      await #expect(throws: FilesystemError.sector(.credentialOutdated(path("/site/people/bob"), refused: 7))) {
        try await below.add(bob)
      }
      try await site.drain()
      #expect(site.root.credentials.entry(path("/site/people/ann")) != nil)
      #expect(site.root.credentials.entry(path("/site/people/bob")) == nil)
      await #expect {
        try await root.add(bob)
      } throws: {
        if case FilesystemError.sector(.credentialOutdated(path("/site/people/bob"), _)) = $0 { true } else { false }
      }
      let now = UInt64(presentTime() / 1_000_000) + 1
      try await root.add(site.domain.principal(.user, "/site/people/bob", serial: now))
    }
  }

  @Test("A credential removed before its directory was delegated, or in an older part of it, stays refused")
  func delegated() async throws {
    try await DelegatedSite.with(before: { try await $0.makeDirectory("/site/old") }) { site in
      let below = site.siteFilesystem
      let bob = try site.domain.principal(.user, "/site/old/bob", serial: 7)
      // The cluster above stores both the directory and the credential file.
      try await below.add(bob)
      #expect(site.root.credentials.entry(path("/site/old/bob")) != nil)
      try await below.removeCredential("/site/old/bob")
      #expect(site.root.credentials.former(path("/site/old/bob"))?.serial == 7)
      try await below.remove("/site/old")
      try await below.makeDirectory("/site/old")
      await #expect(throws: FilesystemError.sector(.credentialOutdated(path("/site/old/bob"), refused: 7))) {
        try await below.add(bob)
      }
      #expect(try site.site.credentialRemovals.announcedRemoval(at: path("/site/old/bob")) == nil)
    }
  }

  @Test("A credential stays refused if the cluster above has removed it, but its answer was lost")
  func lostAnswer() async throws {
    try await DelegatedSite.with(before: { try await $0.makeDirectory("/site/old") }) { site in
      let bob = try site.domain.principal(.user, "/site/old/bob", serial: 7)
      try await site.siteFilesystem.add(bob)
      site.rootGate.loseAnswers()
      await #expect(throws: FilesystemError.self) { try await site.siteFilesystem.removeCredential("/site/old/bob") }
      site.rootGate.open()
      #expect(site.root.credentials.entry(path("/site/old/bob")) == nil)

      let next = try await site.anotherSiteFilesystem()
      try await next.remove("/site/old")
      try await next.makeDirectory("/site/old")
      await #expect(throws: FilesystemError.sector(.credentialOutdated(path("/site/old/bob"), refused: 7))) {
        try await next.add(bob)
      }
      let new = try site.domain.principal(.user, "/site/old/bob", serial: 8)
      await #expect {
        try await next.addCredential(new.file.bytes, next.asOwner, refusesFormerPath: true)
      } throws: {
        if case FilesystemError.formerPrincipal = $0 { true } else { false }
      }
      try await next.add(new)
      #expect(site.site.credentials.entry(path("/site/old/bob"))?.credential.claims.serial == 8)
    }
  }

  @Test("A refused removal of a credential that the cluster above stores changes nothing for its holder")
  func refusedRemovalAbove() async throws {
    try await DelegatedSite.with(before: { try await $0.makeDirectory("/site/old") }) { site in
      let (below, keys, bob) = (site.siteFilesystem, PrincipalKeys(), path("/site/old/bob"))
      for serial: UInt64 in [7, 8, 9] {
        try await below.add(site.domain.principal(.user, "/site/old/bob", keys: keys, serial: serial))
        await #expect(throws: FilesystemError.permissionDenied) {
          try await below.remove(bob, expecting: .credential, OperationContext(caller: .principal(path("/eve"))))
        }
        #expect(site.root.credentials.entry(bob)?.credential.claims.serial == serial)
        #expect(site.site.credentials.former(bob) == nil)
      }
      // Refused removals do not fill the store.
      #expect(try site.site.store.facts(prefix: "credential-leaving.").isEmpty)
      try await below.removeCredential("/site/old/bob")
      #expect(try site.site.store.facts(prefix: "credential-leaving.").isEmpty)
    }
  }
}

extension Filesystem {
  fileprivate func record(_ text: String) async throws -> InodeRecord {
    let file = try await self.stat(path(text), follow: false, for: InProcessDomain.owner).fileID
    return try #require(await self.sectors.record(file))
  }
}
