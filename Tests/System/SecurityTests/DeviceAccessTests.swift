// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing
import Trust

@Suite("Devices in a domain", .needsMake, .serialized, .sharingDomain, .timeLimit(.minutes(10)))
struct DeviceAccessTests {
  @Test(
    "devices act as their person in every cluster, and are removed one by one or with the person",
    arguments: ["/ida", "/site/ida", "/site/people/ida"])
  func removal(of person: String) async throws {
    let domain = try Domain.current
    let (owner, devices) = (domain.rootOwner, Devices(domain.rootOwner))
    _ = try await domain.cluster.addUser(person)
    let laptop = try await domain.cluster.addDevice("laptop", of: person)
    let login = try await domain.cluster.addDevice("web", of: person, isLogin: true)
    let folders: [String] = ["/drop", "/site"].map(domain.newName)
    for folder in folders {
      try await owner.makeDirectory(folder, mode: 0o700)
      try await owner.setAttributes(folder, AttributeChanges(owner: person))
      _ = try await withClient(laptop) { try await $0.write([1], to: "\(folder)/note", mode: 0o600) }
      let note = try await withClient(login) { try await $0.readAll("\(folder)/note") }
      #expect(note.bytes == [1] && note.info.owner == person)
    }
    _ = try await withClient(laptop) { try await Devices($0).remove(named: "web", of: person) }
    #expect(try await devices.list(of: person).map(\.name) == ["laptop"])
    _ = try await withClient(laptop) { try await $0.stat(folders[0]) }
    try await owner.removeCredential(person)
    #expect(try await devices.list(of: person).isEmpty)
  }

  @Test("the owner's login cannot remove credentials, open the root directory, or handle the keys of its own file")
  func ownersLogin() async throws {
    let domain = try Domain.current
    try await withClient(domain.cluster.addDevice("phone", of: "/owner", isLogin: true)) { login in
      try await login.write([1], to: "/photo")
      try await login.grant("/photo", to: "/ann", permission: 4)
      try await domain.rootOwner.grant("/photo", to: "/kim", permission: 4, withKey: true)
      let attempts: [() async throws -> Any] = [
        { try await login.removeCredential("/ann") }, { try await login.rekey("/photo") },
        { try await login.setAttributes("/", AttributeChanges(mode: 0o777)) },
        { try await login.grant("/", to: "/ann", permission: 7) },
        { try await login.setAttributes("/photo", AttributeChanges(owner: "/ann")) },
        { try await login.grant("/photo", to: "/ann", permission: 4, withKey: true) },
        { try await login.revoke("/photo", from: "/kim") },
      ]
      for (index, attempt) in attempts.enumerated() {
        let error = await #expect(throws: BlocktreeError.self) { _ = try await attempt() }
        #expect(error?.reason == .permissionDenied, "attempt \(index)")
      }
    }
  }
}
