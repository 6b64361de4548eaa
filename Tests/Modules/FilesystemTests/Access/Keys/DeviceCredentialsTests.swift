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

@Suite("Credentials of devices")
struct DeviceCredentialsTests {
  private func withAnn(_ body: (InProcessDomain, Filesystem, TestPrincipal) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let ann = try domain.principal(.user, "/ann")
      try await filesystem.add(ann)
      try await body(domain, filesystem, ann)
    }
  }

  @Test("Devices survive their person's renewal, go with its keys, and never return", arguments: [false, true])
  func followsPerson(isReplaced: Bool) async throws {
    try await self.withAnn { domain, filesystem, ann in
      let devices = [try domain.device("laptop", of: ann), try domain.device("web", of: ann, isLogin: true)]
      for principal in devices + [try domain.principal(.user, "/ann@example.org")] {
        try await filesystem.add(principal)
      }
      _ = try await filesystem.grantPermission(
        .root, to: .principal(devices[0].path), .read, withKey: true, filesystem.asOwner)
      try await filesystem.add(domain.principal(.user, "/ann", keys: ann.keys, serial: 2))
      #expect(devices.allSatisfy { filesystem.isConfirmed($0.credential) })

      if isReplaced {
        try await filesystem.add(domain.principal(.user, "/ann", serial: 3))
      } else {
        try await filesystem.removeCredential("/ann")
      }
      #expect(try await filesystem.names("/").filter { $0.contains("@") } == ["ann@example.org"])
      let root = try #require(try await filesystem.newestRecord(.rootDirectory))
      #expect(root.content.part.keyEpoch > 1 && !root.attributes.part.readcapHolders.contains(devices[0].path))

      try await filesystem.add(domain.principal(.user, "/ann", keys: ann.keys, serial: 4))
      #expect(!devices.contains { filesystem.isConfirmed($0.credential) })
      await #expect(throws: FilesystemError.deviceRefused(.noPerson)) {
        try await filesystem.add(domain.device("phone", of: ann))
      }
    }
  }

  @Test("A device is locked out with its person, even while its file still exists")
  func orphan() async throws {
    try await self.withAnn { domain, filesystem, ann in
      let laptop = try domain.device("laptop", of: ann)
      try await filesystem.add(laptop)
      try await filesystem.group.credentialRemovals.remember(
        FormerCredential(ann.file, removed: 1, isReplaced: false, verifier: domain.verifier))
      #expect(!filesystem.isConfirmed(laptop.credential))
    }
  }

  @Test("A device ends when its person expires, and returns after a renewal", arguments: [false, true])
  func expiry(isLogin: Bool) async throws {
    try await self.withAnn { domain, filesystem, ann in
      let device = try domain.device("pc", of: ann, isLogin: isLogin)
      try await filesystem.add(device)
      let past = Validity(notBefore: .now - 200, notAfter: .now - 100)
      try await filesystem.parts.credentials.own.storeRenewal(
        domain.principal(.user, "/ann", keys: ann.keys, validity: past).credential)
      #expect(!filesystem.isConfirmed(device.credential))

      for keys in [ann.keys, PrincipalKeys()] {
        filesystem.group.credentials.noteCertificate(
          try domain.makeAuthority(for: "/").principal(.user, "/ann", keys: keys).credential)
      }
      try await filesystem.parts.credentials.own.storeNotedRenewals()
      #expect(filesystem.isConfirmed(device.credential))
    }
  }

  @Test("The tree records the renewals of devices and programs, but no other role for their keys")
  func renewals() async throws {
    try await self.withAnn { domain, filesystem, ann in
      let (pc, shop) = (try domain.device("pc", of: ann), try domain.principal(.process, "/shop"))
      for principal in [pc, shop] { try await filesystem.add(principal) }
      let year = Validity(from: .now, lifetime: .seconds(365 * 86_400))
      func isStored(
        _ holder: TestPrincipal, as kind: VerifiedCredential.PrincipalKind, device: DeviceClaim? = nil
      ) async throws -> Bool {
        let shown = try domain.principal(kind, "\(holder.path)", keys: holder.keys, validity: year, device: device)
        filesystem.group.credentials.noteCertificate(shown.credential)
        try await filesystem.parts.credentials.own.storeNotedRenewals()
        return filesystem.group.credentials.entry(holder.path)?.credential.chain == shown.credential.chain
      }
      let login = DeviceClaim(named: "pc", of: ann.file.claims, isLogin: true)
      #expect(try await !isStored(pc, as: .user, device: login))
      #expect(try await !isStored(pc, as: .process))
      #expect(try await !isStored(shop, as: .user))
      #expect(try await isStored(pc, as: .user, device: pc.credential.device))
      #expect(try await isStored(shop, as: .process))
    }
  }

  @Test("A renewal does not readmit a removed user whose file a restore has left behind")
  func renewalOfRemovedUser() async throws {
    try await self.withAnn { domain, filesystem, ann in
      try await filesystem.group.credentialRemovals.remember(
        FormerCredential(ann.file, removed: 1, isReplaced: false, verifier: domain.verifier))
      let next = try domain.authority.nextVersion(of: ann.file.verifyAsOfIssue(with: domain.verifier), at: .now)
      await #expect(throws: FilesystemError.formerPrincipal(removed: 1)) {
        try await filesystem.parts.credentials.addCredential(
          next.bytes, filesystem.asOwner, refusesFormerPath: true, mustBeNew: false)
      }
    }
  }

  @Test("People remove their own devices, also in a closed directory, and nothing else")
  func ownDevices() async throws {
    try await self.withAnn { domain, filesystem, ann in
      func remove(_ target: TestPrincipal, by caller: TestPrincipal) async throws {
        try await filesystem.parts.credentials.own.removeDevice(
          target.path, OperationContext(caller: caller.credential.identity))
      }
      try await filesystem.makeDirectory("/staff", mode: 0o700)
      let (bob, namesake) = (try domain.principal(.user, "/staff/bob"), try domain.principal(.user, "/staff/bob@a.org"))
      let (pc, login) = (try domain.device("pc", of: bob), try domain.device("web", of: bob, isLogin: true))
      for principal in [bob, namesake, pc, login] { try await filesystem.add(principal) }
      for (target, caller) in [(pc, ann), (pc, login), (namesake, bob), (bob, pc)] {
        await #expect(throws: FilesystemError.permissionDenied) { try await remove(target, by: caller) }
      }
      try await remove(login, by: pc)
      try await remove(pc, by: bob)
      #expect(try await filesystem.names("/staff").sorted() == ["bob", "bob@a.org"])
    }
  }

  @Test("A key keeps its role, only people have devices, and their number is limited")
  func refusals() async throws {
    try await self.withAnn { domain, filesystem, ann in
      let login = try domain.device("web", of: ann, isLogin: true)
      try await filesystem.add(login)
      for other in [
        try domain.device("web", of: ann, keys: login.keys, serial: 2),
        try domain.principal(.user, "/ann@web", keys: login.keys, serial: 2),
      ] {
        #expect(!filesystem.isConfirmed(other.credential))
        await #expect(throws: FilesystemError.deviceRefused(.otherRole)) { try await filesystem.add(other) }
      }
      let process = try domain.principal(.process, "/program")
      try await filesystem.add(process)
      for person in [login, process, try domain.principal(.user, "/bob"), try domain.principal(.user, "/ann")] {
        await #expect(throws: FilesystemError.deviceRefused(.noPerson)) {
          try await filesystem.add(domain.device("phone", of: person))
        }
      }
      for number in 1..<DeviceClaim.countMax { try await filesystem.add(domain.device("\(number)", of: ann)) }
      await #expect(throws: FilesystemError.limitReached("devices")) {
        try await filesystem.add(domain.device("phone", of: ann))
      }
    }
  }

  @Test("Revoking a person takes the keys of its devices, and a login gets none")
  func keys() async throws {
    try await self.withAnn { domain, filesystem, ann in
      func grant(_ holder: TestPrincipal, withKey: Bool = true) async throws {
        _ = try await filesystem.grantPermission(
          .root, to: .principal(holder.path), .read, withKey: withKey, filesystem.asOwner)
      }
      let (laptop, login) = (try domain.device("laptop", of: ann), try domain.device("web", of: ann, isLogin: true))
      let namesake = try domain.principal(.user, "/ann@example.org")
      for principal in [laptop, login, namesake] { try await filesystem.add(principal) }
      await #expect(throws: FilesystemError.deviceRefused(.keyForLogin)) { try await grant(login) }
      await #expect(throws: FilesystemError.deviceRefused(.permissionForDevice)) {
        try await grant(laptop, withKey: false)
      }
      for holder in [laptop, namesake] { try await grant(holder) }
      let (info, task) = try await filesystem.revoke(.root, from: .principal(ann.path), filesystem.asOwner)
      #expect(task != nil && info.readcapHolders.contains(namesake.path) && !info.readcapHolders.contains(laptop.path))
      #expect(info.rules.entries.map(\.subject) == [.principal(namesake.path)])
    }
  }
}
