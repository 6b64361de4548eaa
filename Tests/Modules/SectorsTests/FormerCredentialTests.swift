// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import SectorStore
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Sectors

@Suite("The table of former credentials")
struct FormerCredentialTests {
  private static let time: Int64 = 1_800_000_000

  private func former(
    _ text: String, serial: UInt64, removed: Int64 = 1, kind: VerifiedCredential.PrincipalKind = .user,
    expires: Int64 = time + 1_000,
    isReplaced: Bool = false
  ) -> FormerCredential {
    FormerCredential(
      path: path(text), kind: kind, keyID: Digest32(sha256: Array("\(text)\(serial)".utf8)), serial: serial,
      removed: removed, expires: expires, isReplaced: isReplaced)
  }

  @Test("The highest serial of a path and its last holder win, in any order of arrival")
  func merged() throws {
    let first = self.former("/ann", serial: 9, removed: 5)
    let second = self.former("/ann", serial: 4, removed: 7, kind: .process)
    for order in [[first, second], [second, first], [first, second, first]] {
      var all = FormerCredentials()
      for former in order { all.note(former) }
      let known = try #require(all[path("/ann")])
      #expect(
        known.serial == 9 && known.removedAtNanoseconds == 7 && known.kind == .process && known.keyID == second.keyID)
      #expect(all.highestRefusedSerial(at: path("/ann")) == 9)
      #expect(all.highestRefusedSerial(at: path("/ann/x")) == nil)
    }
  }

  @Test("A floor applies below its directory, and only rises")
  func floors() throws {
    var all = FormerCredentials()
    all.note(.init(directory: path("/site"), serial: 8))
    all.note(.init(directory: path("/site"), serial: 3))
    #expect(all.highestRefusedSerial(at: path("/site/a/b")) == 7)
    #expect(all.highestRefusedSerial(at: path("/site")) == nil)
    #expect(all.highestRefusedSerial(at: path("/sitex")) == nil)
    all.note(self.former("/site/a/b", serial: 20))
    #expect(all.highestRefusedSerial(at: path("/site/a/b")) == 20)
  }

  @Test("Encoding and decoding preserves the table, and invalid bytes are refused")
  func coding() throws {
    var all = FormerCredentials()
    all.note(self.former("/ann", serial: .max, removed: .max, expires: .max))
    all.note(self.former("/node", serial: 0, removed: 0, kind: .process, expires: -1, isReplaced: true))
    all.note(.init(directory: .root, serial: 12))
    let bytes = all.fileBytes
    #expect(try FormerCredentials(bytes: bytes) == all)
    for count in 0..<bytes.count {
      #expect(throws: TrustError.self) { try FormerCredentials(bytes: Array(bytes.prefix(count))) }
    }
    #expect(throws: TrustError.self) { try FormerCredentials(bytes: bytes + [0]) }
  }

  @Test("The list next to a store can have more entries than a cluster remembers")
  func longList() throws {
    var all = FormerCredentials()
    for number in 0..<FormerCredentials.listCountMax { all.note(self.former("/p\(number)", serial: 1)) }
    #expect(try FormerCredentials(bytes: all.fileBytes) == all)
    #expect(all.fileBytes.count <= FormerCredentials.byteCountMax)
  }

  @Test("The table is bounded: expired entries go first, people's last, and dropped ones stay refused")
  func bounded() throws {
    var all = FormerCredentials()
    for number in 0..<FormerCredentials.countMax {
      let kind: VerifiedCredential.PrincipalKind = number < 300 ? .process : .user
      all.note(
        self.former(
          "/p\(number)", serial: UInt64(1_000 + number), kind: kind, expires: Self.time + (number < 200 ? -1 : 1)))
    }
    let before = all
    let none = all.evictToMakeRoom(for: 0, at: Self.time)
    #expect(none.forgotten.isEmpty && none.floor == nil)
    let (forgotten, floor) = all.evictToMakeRoom(for: 1, at: Self.time)
    #expect(forgotten.count > 200 && forgotten.count <= 300 && all.all.count < FormerCredentials.countMax)
    #expect(forgotten.prefix(200).allSatisfy { before[$0].map { $0.expiresAtSeconds < Self.time } ?? false })
    #expect(forgotten.allSatisfy { before[$0]?.kind == .process && all[$0] == nil })
    #expect(floor.map { all.minimumNewSerials == [$0] } == true)
    for path in forgotten {
      let former = try #require(before[path])
      guard former.expiresAtSeconds >= Self.time else { continue }
      #expect(all.highestRefusedSerial(at: path).map { $0 >= former.serial } == true)
    }
    // New credentials are accepted, because their serials are higher than all of these.
    #expect(all.highestRefusedSerial(at: path("/new")).map { $0 < 1_300 } == true)
  }

  @Test("Only a former node needs a revocation, also if a user has had its path since")
  func needsRevocation() throws {
    let program = FormerCredential(
      path: path("/p"), kind: .process, keyID: .zero, serial: 1, removed: 1, expires: 1, isReplaced: false,
      needsRevocation: false)
    let user = self.former("/p", serial: 2, kind: .user)
    let merged = self.former("/p", serial: 1, kind: .process).merged(with: user)
    #expect(merged.needsRevocation && !program.merged(with: user).needsRevocation)
    for former in [program, user, merged] { #expect(try FormerCredential(bytes: former.bytes) == former) }
  }

  @Test("A list keeps a revocation only with its former credential, and survives damaged bytes")
  func revocations() throws {
    let authority = try CertificateAuthority(newRoot: PrincipalKeys().signing, at: .now)
    let statement = try TrustStatement(
      .revocation(.init(path: path("/node2"), serial: 5)), in: IncarnationID(generation: 1, warrant: nil),
      signedBy: authority)
    let revocation = try #require(StoredRevocation(statement))
    var all = FormerCredentials()
    for serial: UInt64 in [4, 5] {
      #expect(all.revocations.isEmpty)
      all.note(self.former("/node2", serial: serial, kind: .process))
      all.note(revocation)
    }
    #expect(try FormerCredentials(bytes: all.fileBytes).revocations == [path("/node2"): revocation])
    let bytes = revocation.bytes
    for count in bytes.indices {
      #expect(throws: TrustError.self) { try StoredRevocation(bytes: Array(bytes.prefix(count))) }
    }
    all.forget(path("/node2"))
    #expect(all.revocations.isEmpty)
  }

  @Test("A reset that is longer than a fact is stored whole, and a shorter one replaces it")
  func longReset() {
    var stored = StatementFacts()
    for count in [TrustStatement.byteCountMax, 70_000, 10] {
      let bytes = (0..<count).map { UInt8($0 % 251) }
      for fact in StatementFacts.facts(reset: bytes) { stored.note(fact) }
      #expect(stored.reset == bytes)
    }
  }

  @Test("A former credential is remembered as long as its file exists, as in a restored store")
  func existingFile() throws {
    let eve = try TestDomain().principal(.process, "/eve", serial: 10)
    let index = CredentialIndex()
    index.noteCopy(eve.file, of: file(9), key: "eve", at: .zero)
    // By its kind, expiry and serial, this one would be dropped first.
    index.note(self.former("/eve", serial: 10, kind: .process, expires: Self.time - 1))
    for number in 1..<FormerCredentials.countMax { index.note(self.former("/p\(number)", serial: 1_000)) }
    #expect(!index.makeRoom(for: 1, at: Self.time).forgotten.isEmpty)
    #expect(index.former(eve.path) != nil && !index.confirms(eve.credential))
    index.noteCopy(nil, of: nil, key: "eve", at: .zero)
    #expect(index.makeRoom(for: 300, at: Self.time).forgotten.first == eve.path)
  }
}

@Suite("Removed credentials")
struct RemovedCredentialTests {
  private let test: InProcessCluster

  init() async throws { self.test = try await InProcessCluster() }

  /// Creates a credential file as a filesystem service does.
  private func add(_ principal: TestPrincipal) async throws -> TestInode {
    let rules = AccessRules(owner: self.test.domain.ann.path, group: .root, mode: Mode(truncating: 0o644))
    var inode = TestInode(try await self.test.number(), type: .credential, rules: rules)
    inode.credential = principal.file.bytes
    try await self.test.apply(inode.commit(by: self.test.domain.node), by: self.test.domain.node)
    return inode
  }

  private func remove(_ file: FileID) async throws {
    var commit = Commit()
    commit.removals = [file]
    try await self.test.apply(commit, by: self.test.domain.node)
  }

  private func issue(_ serial: UInt64, keys: PrincipalKeys = PrincipalKeys()) throws -> TestPrincipal {
    try self.test.domain.principal(.user, "/eve", keys: keys, serial: serial)
  }

  @Test("While the index is loading, an older record does not restore a removed credential")
  func loading() async throws {
    let eve = try self.issue(10)
    let inode = try await self.add(eve)
    let record = try #require(try await self.test.group.record(inode.fileID))
    let index = CredentialIndex()
    index.noteRemoval(of: inode.fileID, at: StoreLogIndex(9))
    index.note(record, at: .zero)
    #expect(!index.confirms(eve.credential))
    index.finishLoading()
    index.note(record, at: StoreLogIndex(10))
    #expect(index.confirms(eve.credential))
    index.noteRemoval(of: inode.fileID, at: StoreLogIndex(11))
    #expect(!index.confirms(eve.credential))
  }

  @Test("A damaged credential file is forgotten when it is removed")
  func damaged() {
    let index = CredentialIndex()
    for number: UInt64 in [8, 9] { index.noteDamage(of: file(number)) }
    index.noteRemoval(of: file(8), at: StoreLogIndex(1))
    #expect(index.damaged == [file(9)])
  }

  @Test("A removed credential and older ones stay refused, also after a restart; a later one is accepted")
  func removed() async throws {
    let eve = try self.issue(10)
    let inode = try await self.add(eve)
    let revision = try self.test.group.credentials.revision
    try await self.remove(inode.fileID)
    #expect(try !self.test.group.credentials.confirms(eve.credential))
    #expect(try self.test.group.credentials.revision > revision, "Whoever remembers an answer has to ask again.")
    for orderly in [nil, true, false] {
      if let orderly { try await self.test.reopen(orderly: orderly) }
      for serial: UInt64 in [10, 9] {
        await expectRefused(.credentialOutdated(eve.path, refused: 10), "\(serial)") {
          _ = try await self.add(try self.issue(serial, keys: eve.keys))
        }
      }
      let former = try #require(try self.test.group.credentials.formerPerson(at: eve.path))
      #expect(former.keyID == eve.credential.keyID && former.serial == 10 && !former.isReplaced)
    }
    let later = try self.issue(11)
    _ = try await self.add(later)
    #expect(try self.test.group.credentials.confirms(later.credential))
    #expect(try self.test.group.credentials.formerPerson(at: eve.path) == nil)
  }

  @Test("A credential counts as removed once its file has no name, even if it gets a name again")
  func nameless() async throws {
    let eve = try self.issue(10)
    var inode = try await self.add(eve)
    let parents = inode.links.parents
    inode.links.parents = []
    try await self.test.apply(inode.commit(.links, by: self.test.domain.node), by: self.test.domain.node)
    #expect(try !self.test.group.credentials.confirms(eve.credential))
    inode.links.parents = parents
    await expectRefused(.credentialOutdated(eve.path, refused: 10)) {
      try await self.test.apply(inode.commit(.links, by: self.test.domain.node), by: self.test.domain.node)
    }
  }

  @Test("A credential counts as former when one with other keys replaces it")
  func replaced() async throws {
    let eve = try self.issue(10)
    var inode = try await self.add(eve)
    let next = try self.issue(12)
    inode.credential = next.file.bytes
    try await self.test.apply(inode.commit(.attributes, by: self.test.domain.node), by: self.test.domain.node)
    let credentials = try self.test.group.credentials
    #expect(credentials.confirms(next.credential) && !credentials.confirms(eve.credential))
    #expect(credentials.former(eve.path)?.isReplaced == true && credentials.former(eve.path)?.serial == 10)
    // Renewing a credential with the same keys does not lock its principal out.
    let renewed = try self.issue(13, keys: next.keys)
    inode.credential = renewed.file.bytes
    try await self.test.apply(inode.commit(.attributes, by: self.test.domain.node), by: self.test.domain.node)
    #expect(credentials.confirms(next.credential) && credentials.former(eve.path)?.serial == 10)
    try await self.remove(inode.fileID)
    #expect(credentials.former(eve.path)?.serial == 13)
    await expectRefused(.credentialOutdated(eve.path, refused: 13)) { _ = try await self.add(next) }
  }
}
