// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("The cost of saves in shares")
struct SavesInSharesTests {
  /// Ann manages `/p/team`, with the member Bob and her file `f`. All people may write `/p`. Sizes are in sectors.
  private struct Team {
    let filesystem: Filesystem
    let domain: InProcessDomain
    let ann = Team.request("/ann")
    let bob = Team.request("/bob")
    let cy = Team.request("/cy")
    let file = path("/p/team/f")

    static func request(_ person: String) -> OperationContext {
      var request = OperationContext(caller: .principal(path(person)))
      request.replacementTrashPolicy = .filesAndEmptyDirectories
      return request
    }

    static func with(size: Int = 2, _ body: (Team) async throws -> Void) async throws {
      try await InProcessDomain.withFilesystem { domain, filesystem in
        for name in ["/ann", "/bob", "/cy"] { try await filesystem.add(domain.principal(.user, name)) }
        let team = Team(filesystem: filesystem, domain: domain)
        try await filesystem.makeDirectory("/p", mode: 0o777)
        var rule = AttributeChange()
        rule.trash = try TrashRule(keptSeconds: 86_400)
        _ = try await filesystem.setAttributes(path("/p"), follow: true, rule, filesystem.asOwner)
        try await filesystem.makeDirectory("/p/team", as: team.ann)
        try await team.admitBob(mayWrite: true)
        try await team.put("/p/team/f", size, by: team.ann)
        try await body(team)
      }
    }

    func atGateway() async throws -> Team {
      let (process, group) = (self.domain.process, try #require(self.filesystem.member))
      let gateway = try await FilesystemParts(
        gatewayTo: GatedVolume(base: group, gate: Gate(), caller: process.credential), signatures: group.signatures,
        identity: process.credential, keys: process.keys, pool: self.domain.pool, home: nil,
        volumes: InProcessVolumes(), neighbours: RemoteLookups(), now: presentTime)
      return Team(filesystem: gateway.core, domain: self.domain)
    }

    func admitBob(mayWrite: Bool) async throws {
      let bob = Share.Member(path("/bob"), mayWrite: mayWrite)
      _ = try await self.filesystem.parts.shares.change(path("/p/team"), .add([bob]), self.ann)
    }

    @discardableResult
    func put(_ name: String, _ size: Int, by request: OperationContext) async throws -> FileInfo {
      var upload = try await self.filesystem.beginUpload(
        path(name), mode: Mode(truncating: 0o666), mustBeNew: false, request)
      upload.announcedByteCount = UInt64(size * 4_096)
      try await upload.append([UInt8](repeating: 1, count: size * 4_096))
      return try await upload.finish(modified: nil)
    }

    /// Replaces the file, or empties it if the size is 0.
    func save(_ size: Int, by request: OperationContext) async throws -> FileInfo {
      if size == 0 { return try await self.filesystem.truncate(self.file, to: 0, request) }
      return try await self.put("\(self.file)", size, by: request)
    }

    func addItem(_ name: String, by request: OperationContext) async throws {
      try await self.put(name, 8, by: request)
      _ = try await self.filesystem.remove(path(name), expecting: .any, keeping: .withContents, request)
    }

    func items(in directory: String) async throws -> [ListedEntry] {
      try await self.filesystem.list(
        path(directory), after: [], count: 100, withInfo: true, inTrash: true, for: self.ann.caller
      ).entries
    }

    func limit(_ owner: String, to size: UInt64) async throws {
      let group = try #require(self.filesystem.member)
      try await group.quotas.setQuota(ofOwner: path(owner), limit: size * 4_096)
      while group.store.hasUncountedQuotas { try await group.quotas.countNextInodesForQuotas() }
    }
  }

  private static func fits(_ write: () async throws -> FileInfo) async throws -> Bool {
    do { _ = try await write() } catch FilesystemError.sector(.quotaExceeded) { return false }
    return true
  }

  @Test("The writer owns a saved or restored file, without the former owner's grant and key", arguments: [0, 1, 600])
  func owner(size: Int) async throws {
    try await Team.with { team in
      for person in ["/ann", "/cy"] {
        _ = try await team.filesystem.grantPermission(
          team.file, to: .principal(path(person)), .read, withKey: true, team.ann)
      }
      try await team.limit("/ann", to: 10)
      let saved = try await team.save(size, by: team.bob)
      #expect(saved.rules.owner == path("/bob") && saved.readcapHolders == [path("/cy")])
      #expect(saved.rules.entries.map(\.subject) == [.principal(path("/cy"))])
      #expect(try await team.filesystem.newestRecord(saved.fileID)?.content.part.keyEpoch == (size == 0 ? 2 : 1))
      let version = try #require(try await team.items(in: "/p/team").first)
      #expect(version.trash?.versionOf?.description == "f")
      let restored = try await team.filesystem.rename(
        path("/p/team/\(version.name)"), to: team.file, noReplace: false, exchanges: true, team.bob)
      #expect(restored.rules.owner == path("/bob") && !restored.readcapHolders.contains(path("/ann")))
    }
  }

  @Test("A writer can revoke a grant after a colleague's save, but a reader cannot")
  func revoking() async throws {
    try await Team.with { team in
      let (grants, cy) = (team.filesystem.parts.grants, AccessEntry.Subject.principal(path("/cy")))
      _ = try await team.save(1, by: team.bob)
      _ = try await grants.grantPermission(team.file, to: cy, .read, withKey: false, team.bob)
      #expect(try await team.save(1, by: team.ann).rules.entries.count == 1)
      try await team.admitBob(mayWrite: false)
      await #expect(throws: FilesystemError.permissionDenied) {
        _ = try await grants.revoke(team.file, from: cy, team.bob)
      }
      try await team.admitBob(mayWrite: true)
      #expect(try await grants.revoke(team.file, from: cy, team.bob).info.rules.entries.isEmpty)
    }
  }

  @Test("A gateway changes the owner, too", arguments: [0, 1])
  func gateway(size: Int) async throws {
    try await Team.with { team in
      _ = try await team.filesystem.grantPermission(
        team.file, to: .principal(path("/ann")), .read, withKey: true, team.ann)
      let saved = try await team.atGateway().save(size, by: team.bob)
      #expect(saved.rules.owner == path("/bob") && saved.readcapHolders.isEmpty)
    }
  }

  @Test("The writer's quota limits the new content, but not the version")
  func quota() async throws {
    try await Team.with(size: 200) { team in
      try await team.limit("/bob", to: 4)
      #expect(try await !Self.fits { try await team.save(5, by: team.bob) })
      _ = try await team.save(0, by: team.bob)
      #expect(try await team.items(in: "/p/team").count == 1)
    }
  }

  @Test("A writer with only a grant does not become the owner", arguments: [0, 1])
  func grant(size: Int) async throws {
    try await Team.with { team in
      _ = try await team.filesystem.grantPermission(
        team.file, to: .principal(path("/cy")), [.read, .write], withKey: false, team.ann)
      #expect(try await team.save(size, by: team.cy).rules.owner == path("/ann"))
    }
  }

  @Test("A member changes the mode and owner of a linked file, unless it has a name outside", arguments: [true, false])
  func links(isInside: Bool) async throws {
    try await Team.with { team in
      try await team.filesystem.makeDirectory("/p/team/d", as: team.ann)
      _ = try await team.filesystem.makeLink(team.file, as: path(isInside ? "/p/team/d/g" : "/p/g"), team.ann)
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o755)
      let changed = try? await team.filesystem.setAttributes(team.file, follow: true, change, team.bob)
      #expect((changed != nil) == isInside)
      #expect(try await team.save(0, by: team.bob).rules.owner == path(isInside ? "/bob" : "/ann"))
    }
  }

  @Test("Another owner's quota spares trash that the writer may not remove", arguments: [0o700, 0o1777, 0o777])
  func closedTrash(mode: UInt32) async throws {
    try await Team.with { team in
      try await team.filesystem.makeDirectory("/p/own", mode: mode, as: team.ann)
      try await team.addItem("/p/own/thesis", by: team.ann)
      try await team.put("/p/open", 1, by: team.ann)
      try await team.limit("/ann", to: 14)
      #expect(try await Self.fits { try await team.put("/p/open", 6, by: team.bob) } == (mode == 0o777))
      #expect(try await team.items(in: "/p/own").isEmpty == (mode == 0o777))
    }
  }

  @Test("Another owner's quota spares items from before the share")
  func earlierItem() async throws {
    try await Team.with { team in
      try await team.filesystem.makeDirectory("/p/own", mode: 0o700, as: team.ann)
      try await team.addItem("/p/own/thesis", by: team.ann)
      _ = try await team.filesystem.rename(path("/p/own"), to: path("/p/team/own"), noReplace: true, team.ann)
      try await team.put("/p/open", 1, by: team.ann)
      try await team.limit("/ann", to: 14)
      #expect(try await !Self.fits { try await team.put("/p/open", 6, by: team.bob) })
      #expect(try await Self.fits { try await team.put("/p/open", 6, by: team.ann) })
    }
  }

  @Test("An append displaces a member's items in a share only while the member may write", arguments: [true, false])
  func append(mayWrite: Bool) async throws {
    try await Team.with { team in
      try await team.addItem("/p/team/old", by: team.bob)
      try await team.put("/p/log", 1, by: team.bob)
      try await team.limit("/bob", to: 9)
      try await team.admitBob(mayWrite: mayWrite)
      let fits = try await Self.fits { try await team.filesystem.write([1], to: path("/p/log"), at: nil, team.bob) }
      #expect(fits == mayWrite)
      #expect(try await team.items(in: "/p/team").isEmpty == mayWrite)
    }
  }
}
