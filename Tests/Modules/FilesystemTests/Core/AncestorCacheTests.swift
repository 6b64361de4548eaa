// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import Sectors
import Synchronization
import Testing
import Trust

@testable import Filesystem

@Suite("Records of the directories above")
struct AncestorCacheTests {
  private final class World: Sendable {
    private struct State {
      var offset = Duration.zero
      var answer: Result<[InodeRecord], FilesystemError> = .failure(.sector(.unreachable(.root)))
      var readCount = 0
    }

    private let state = Mutex(State())
    private let start = ContinuousClock.now

    var now: ContinuousClock.Instant { self.start + self.state.withLock { $0.offset } }
    var readCount: Int { self.state.withLock { $0.readCount } }
    func wait(_ duration: Duration) { self.state.withLock { $0.offset += duration } }
    func answer(_ answer: Result<[InodeRecord], FilesystemError>) { self.state.withLock { $0.answer = answer } }

    func read() throws(FilesystemError) -> [InodeRecord] {
      try self.state.withLock { state in
        state.readCount += 1
        return state.answer
      }.get()
    }
  }

  private let world = World()
  private let parent: AncestorCache

  init() {
    let world = self.world
    self.parent = AncestorCache(now: { world.now }) { () async throws(FilesystemError) in try world.read() }
  }

  private static func record(_ file: Inodes.FileID, of owner: String) throws -> InodeRecord {
    let signer = RecordSigner(key: SigningKey(), chainDigest: Digest32(sha256: []))
    let owner = try TreePath(parsing: owner)
    let rules = AccessRules(owner: owner, group: .root, mode: Mode(truncating: 0o755))
    return InodeRecord(
      fileID: file, version: Version(1),
      content: try signer.sign(
        ContentPart(
          fileID: file, version: Version(1), sectorSize: 4_096, contentID: [UInt8](repeating: 1, count: 16),
          modified: 0)),
      attributes: try signer.sign(
        AttributesPart(fileID: file, version: Version(1), type: .directory, rules: rules, changed: 0, created: 0)),
      links: try signer.sign(LinksPart(fileID: file, version: Version(1), count: 1, parents: [.rootDirectory])),
      credential: [])
  }

  private static func records(home: String, root: String) throws -> [InodeRecord] {
    let home = try self.record(.init(generation: .root, inode: InodeNumber(7)), of: home)
    return [home, try self.record(.rootDirectory, of: root)]
  }

  private static func owners(_ home: String, _ root: String) throws -> HomeAndRootOwners {
    HomeAndRootOwners(home: try TreePath(parsing: home), root: try TreePath(parsing: root))
  }

  @Test("Records are read from the cluster above, and read again when they are old")
  func reading() async throws {
    self.world.answer(.success(try Self.records(home: "/ann", root: "/owner")))
    #expect(try await self.parent.homeAndRootOwners() == Self.owners("/ann", "/owner"))
    #expect(try await self.parent.homeAndRootOwners() == Self.owners("/ann", "/owner"))
    #expect(self.world.readCount == 1)
    self.world.answer(.success(try Self.records(home: "/bob", root: "/owner")))
    self.world.wait(.seconds(3))
    #expect(try await self.parent.homeAndRootOwners() == Self.owners("/bob", "/owner"))
    // The root directory comes first.
    let directories = try #require(await self.parent.directoryAttributes())
    #expect(directories.map(\.rules.owner) == [try TreePath(parsing: "/owner"), try TreePath(parsing: "/bob")])
  }

  @Test("The last known records are used while the cluster above is unreachable, also after a restart")
  func cutOff() async throws {
    await #expect(throws: FilesystemError.parentUnreachable) { try await self.parent.homeAndRootOwners() }
    self.parent.restore(try Self.records(home: "/ann", root: "/owner"))
    #expect(try await self.parent.homeAndRootOwners() == Self.owners("/ann", "/owner"))
    self.world.wait(.seconds(60))
    #expect(try await self.parent.homeAndRootOwners() == Self.owners("/ann", "/owner"))
    #expect(self.world.readCount == 2)
    // Further questions do not wait for the same timeout.
    #expect(try await self.parent.homeAndRootOwners() == Self.owners("/ann", "/owner"))
    #expect(self.world.readCount == 2)
    // Stored records of an earlier run do not replace newer ones.
    self.world.answer(.success(try Self.records(home: "/bob", root: "/owner")))
    self.world.wait(.seconds(60))
    #expect(try await self.parent.homeAndRootOwners() == Self.owners("/bob", "/owner"))
    self.parent.restore(try Self.records(home: "/ann", root: "/owner"))
    #expect(try await self.parent.homeAndRootOwners() == Self.owners("/bob", "/owner"))
  }

  @Test("The filesystem service and the other services share each read, and each loss of the permission")
  func shared() async throws {
    self.world.answer(.success(try Self.records(home: "/ann", root: "/owner")))
    #expect(self.parent.use() == .mustBeRead)
    #expect(await self.parent.directoryAttributes()?.count == 2)
    #expect(self.parent.use() == .usable)
    self.world.wait(.seconds(3))
    try await self.parent.refresh()
    #expect(try await self.parent.homeAndRootOwners() == Self.owners("/ann", "/owner"))
    #expect(self.world.readCount == 2)
    self.world.answer(.failure(.permissionDenied))
    await #expect(throws: FilesystemError.permissionDenied) { try await self.parent.refresh() }
    #expect(self.parent.use() == .unavailable)
    #expect(await self.parent.directoryAttributes() == nil)
    #expect(self.world.readCount == 3)
  }

  @Test("Records are dropped when the process loses its permission")
  func closed() async throws {
    self.parent.restore(try Self.records(home: "/ann", root: "/owner"))
    self.world.answer(.failure(.permissionDenied))
    await #expect(throws: FilesystemError.parentUnreachable) { try await self.parent.homeAndRootOwners() }
  }
}
