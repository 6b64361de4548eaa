// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import EmbeddedClusters
import TestSupport
import Testing

extension EverydayWork {
  func permissions() async throws {
    let path = self.path("diary")
    try await self.put("secret", "diary")
    try await self.folder.withClient(of: self.folder.bob.anonymous) { anonymous in
      let text = try await self.text("diary", as: anonymous)
      #expect(text == "secret")
    }
    await expectError("PERMISSION_DENIED") { try await self.put("forged", "diary", as: self.bob) }
    await expectError("PERMISSION_DENIED") { try await self.bob.remove(path) }
    try await self.ann.setAttributes(path, AttributeChanges(mode: 0o600))
    await expectError("PERMISSION_DENIED") { try await self.text("diary", as: self.bob) }
    try await self.ann.grant(path, to: "/bob", permission: 4)
    #expect(try await self.text("diary", as: self.bob) == "secret")
    try await self.ann.revoke(path, from: "/bob")
    await expectError("PERMISSION_DENIED") { try await self.text("diary", as: self.bob) }
  }

  /// `btrpc cat --sealed`
  func sealedReads() async throws {
    try await self.put("text", "cipher")
    try await self.owner.grant(self.path("cipher"), to: "/bob", permission: 4, withKey: true)
    var bytes: [UInt8] = []
    for try await part in try await self.bob.openSealed(self.path("cipher")).read() { bytes += part }
    #expect(bytes == Array("text".utf8))
  }

  /// A background task replaces the keys below a revoked one.
  func revokedKey() async throws {
    let directory = self.path("keyed")
    try await self.ann.makeDirectory(directory, mode: 0o700)
    let epoch = try #require(try await self.put("text", "keyed/file", mode: 0o600).keyEpoch)
    try await self.owner.grant(directory, to: "/bob", permission: 5, withKey: true)
    try await self.ann.waitForEnd(of: #require(try await self.ann.revoke(directory, from: "/bob").task))
    #expect(try await self.ann.stat(self.path("keyed/file")).keyEpoch ?? 0 > epoch)
    #expect(try await self.text("keyed/file") == "text")
    await expectError("PERMISSION_DENIED") { try await self.text("keyed/file", as: self.bob) }
  }

  func shares() async throws {
    let team = self.path("team")
    try await self.ann.makeDirectory(team)
    try await self.ann.share(team, with: ["/bob"])
    try await self.put("milk", "team/list", as: self.bob)
    #expect(try await self.bob.shares().folders.map(\.path) == [team])
    try await self.ann.unshare(team, from: ["/bob"])
    await expectError("PERMISSION_DENIED") { try await self.text("team/list", as: self.bob) }
    #expect(try await self.text("team/list") == "milk")
  }

  /// A link follows saves, until it is withdrawn.
  func publicLinks() async throws {
    try await self.put("first", "photo")
    let (link, token) = try await self.ann.makeWebLink(to: self.path("photo"), lifetime: 3_600)
    let saved = try await self.put("second", "photo")
    #expect(try await self.ann.openWebLink(token).reference.knownFile?.file == saved.id)
    try await self.ann.withdrawWebLink(link.id)
    await expectError("NOT_FOUND") { try await self.ann.openWebLink(token) }
  }

  /// A user whose credential is in the folder can work there.
  func newUser() async throws {
    try await self.put("welcome", "greeting")
    try await self.folder.withClient(of: self.cluster.addUser(self.path("cleo"))) { cleo in
      let text = try await self.text("greeting", as: cleo)
      #expect(text == "welcome")
    }
  }
}
