// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import Inodes
import SwiftProtobuf
import TestClusters
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Sectors

@Suite("Direct calls to the sector service", .timeLimit(.minutes(10)))
struct FrontDoorTests {
  /// Creates a principal's inode, committed by the filesystem service as if it had a name.
  private func make(
    _ type: FileType = .file, mode: UInt32, of owner: TestPrincipal, in directory: FileID = .rootDirectory,
    group: TreePath = .root, entries: [AccessEntry] = [], on test: InProcessCluster
  ) async throws -> TestInode {
    let rules = AccessRules(owner: owner.path, group: group, mode: Mode(truncating: mode), entries: entries)
    var inode = TestInode(try await test.number(), type: type, rules: rules, in: directory)
    if type == .file { try inode.write([0: sector(1)]) }
    try await test.apply(inode.commit(by: test.domain.node), by: test.domain.node)
    return inode
  }

  private func remove(_ files: FileID..., by principal: TestPrincipal, on test: InProcessCluster) async throws {
    var commit = Commit()
    commit.removals = files
    try await test.apply(commit, by: principal)
  }

  // MARK: Removing

  @Test("A caller cannot remove a named inode, not even its own or in a writable directory")
  func removals() async throws {
    let test = try await InProcessCluster()
    let (ann, bob, cleo) = (test.domain.ann, test.domain.bob, test.domain.cleo)
    let team = try await self.make(.directory, mode: 0o777, of: ann, on: test)
    let secret = try await self.make(.directory, mode: 0o700, of: bob, in: team.fileID, on: test)
    let diary = try await self.make(mode: 0o644, of: bob, in: secret.fileID, on: test)
    let empty = try await self.make(.directory, mode: 0o777, of: bob, in: team.fileID, on: test)
    let link = try await self.make(mode: 0o777, of: bob, in: team.fileID, on: test)
    let dora = try await test.add(test.domain.principal(.user, "/dora"), in: team.fileID)
    for principal in [ann, bob, cleo] {
      for inode in [team, secret, diary, empty, link, dora] {
        await expectRefused(.permissionDenied, "\(inode.fileID) by \(principal.path)") {
          try await self.remove(inode.fileID, by: principal, on: test)
        }
      }
      await expectRefused(.permissionDenied) {
        try await self.remove(secret.fileID, diary.fileID, by: principal, on: test)
      }
    }
    #expect(try await test.read(diary) == [0: sector(1)])
  }

  @Test("A caller can remove inodes that it created and that never got a name, and empty directories")
  func ownRemovals() async throws {
    let test = try await InProcessCluster()
    let (bob, cleo, node) = (test.domain.bob, test.domain.cleo, test.domain.node)
    let open = try await self.make(.directory, mode: 0o777, of: test.domain.ann, on: test)
    func create(_ type: FileType, in directory: FileID, isPending: Bool = false) async throws -> TestInode {
      let rules = AccessRules(owner: bob.path, group: .root, mode: Mode(truncating: 0o777))
      var inode = TestInode(try await test.number(for: bob), type: type, rules: rules, in: directory)
      if isPending {
        inode.links.parents = []
        inode.links.pending = PendingMark(directory: directory, operation: nil, since: 1)
      }
      try await test.apply(inode.commit(by: bob), by: bob)
      return inode
    }
    for isPending in [false, true] {
      let inode = try await create(.file, in: open.fileID, isPending: isPending)
      await expectRefused(.permissionDenied) { try await self.remove(inode.fileID, by: cleo, on: test) }
      try await self.remove(inode.fileID, by: bob, on: test)
      #expect(try await test.group.record(inode.fileID) == nil)
    }
    let directory = try await create(.directory, in: open.fileID)
    let below = try await create(.file, in: directory.fileID)
    await expectRefused(.permissionDenied) { try await self.remove(directory.fileID, by: bob, on: test) }
    try await self.remove(directory.fileID, below.fileID, by: bob, on: test)
    // Once a filesystem service has named the inode, only such a service can remove it.
    var named = try await create(.file, in: open.fileID)
    try await test.apply(named.commit(.links, by: node), by: node)
    await expectRefused(.permissionDenied) { try await self.remove(named.fileID, by: bob, on: test) }
  }

  @Test("A caller can create inodes only with numbers that it was allocated")
  func numbers() async throws {
    let test = try await InProcessCluster()
    let (ann, bob) = (test.domain.ann, test.domain.bob)
    func create(_ number: FileID, by principal: TestPrincipal) async throws {
      let rules = AccessRules(owner: principal.path, group: .root, mode: Mode(truncating: 0o644))
      var inode = TestInode(number, type: .file, rules: rules, in: file(InProcessCluster.Inodes.staff))
      try await test.apply(inode.commit(by: principal), by: principal)
    }
    // A number that the filesystem service will use, a removed one, and another principal's.
    let gone = try await test.makeFile()
    try await self.remove(gone.fileID, by: test.domain.node, on: test)
    for number in [try await test.number(), gone.fileID, try await test.number(for: bob)] {
      await expectRefused(.permissionDenied) { try await create(number, by: ann) }
    }
    // A malformed record does not reveal whether an inode has the number.
    for number in [try await test.number(), try await test.makeFile(mode: 0o600).fileID] {
      let rules = AccessRules(owner: bob.path, group: .root, mode: Mode(truncating: 0o644))
      var inode = TestInode(number, type: .file, rules: rules, in: file(InProcessCluster.Inodes.staff))
      inode.content.sectorSize = 8_192
      let malformed = try inode.commit(by: bob)
      await expectRefused(.permissionDenied) { try await test.apply(malformed, by: bob) }
    }
    let first = try await test.group.allocateInodes(3, for: ann.path)
    _ = try await test.number()
    let second = try await test.group.allocateInodes(1, for: ann.path)
    try await create(file(first + 1), by: ann)
    try await test.reopen(orderly: false)
    try await create(file(first + 2), by: ann)
    try await create(file(second), by: ann)
    await expectRefused(.permissionDenied) { try await create(file(second - 1), by: ann) }
  }

  // MARK: Changing

  @Test("A caller cannot write directories or symbolic links, nor get keys of other principals' files")
  func structure() async throws {
    let test = try await InProcessCluster()
    let (ann, bob) = (test.domain.ann, test.domain.bob)
    let directory = try await self.make(.directory, mode: 0o777, of: ann, on: test)
    let rules = AccessRules(owner: ann.path, group: .root, mode: Mode(truncating: 0o777))
    var link = TestInode(try await test.number(), type: .symbolicLink, rules: rules)
    link.content.inlineContent = [UInt8](repeating: 7, count: 40)
    link.content.size = 12
    try await test.apply(link.commit(by: test.domain.node), by: test.domain.node)
    for principal in [ann, bob] {
      var garbage = directory
      let written = try garbage.commit(writing: sector(9), by: principal)
      await expectRefused(.permissionDenied) { try await test.apply(written, by: principal) }
      var emptied = directory
      emptied.content.modified = FileTime(sinceEpoch: emptied.content.modified.sinceEpoch + 1)
      let touched = try emptied.commit(.content, by: principal)
      await expectRefused(.permissionDenied) { try await test.apply(touched, by: principal) }
      var bent = link
      bent.content.inlineContent[0] ^= 1
      let redirected = try bent.commit(.content, by: principal)
      await expectRefused(.permissionDenied) { try await test.apply(redirected, by: principal) }
    }
    let readcap = Readcap(principal: ann.path, keyID: .zero, epoch: 1, sealedKey: [UInt8](repeating: 1, count: 113))
    let changes: [(inout TestInode) -> Void] = [
      { $0.attributes.readcaps = [readcap] }, { $0.attributes.isCutOff = true },
    ]
    for change in changes {
      var changed = directory
      change(&changed)
      let commit = try changed.commit(.attributes, by: ann)
      await expectRefused(.permissionDenied) { try await test.apply(commit, by: ann) }
    }
    var mode = directory
    mode.attributes.rules.mode = Mode(truncating: 0o755)
    try await test.apply(mode.commit(.attributes, by: ann), by: ann)
  }

  // MARK: Closed directories

  @Test("A closed directory protects the inodes below it like access by path does")
  func closedPlaces() async throws {
    try await withService { service in
      let test = service.test
      let (ann, bob, cleo) = (test.domain.ann, test.domain.bob, test.domain.cleo)
      let closed = try await self.make(.directory, mode: 0o700, of: ann, on: test)
      let inner = try await self.make(.directory, mode: 0o777, of: ann, in: closed.fileID, on: test)
      let free = try await self.make(mode: 0o666, of: ann, in: inner.fileID, on: test)
      let given = try await self.make(
        mode: 0o666, of: ann, in: inner.fileID, entries: [AccessEntry(.principal(bob.path), [.read, .write])], on: test)
      let staff = try await self.make(mode: 0o640, of: ann, in: inner.fileID, group: path("/staff"), on: test)
      let own = try await self.make(mode: 0o600, of: bob, in: inner.fileID, on: test)
      let dora = try await test.add(test.domain.principal(.user, "/dora"), in: inner.fileID)
      // A file with a second name in an accessible directory.
      var linked = try await self.make(mode: 0o644, of: ann, in: inner.fileID, on: test)
      linked.links.parents.append(.rootDirectory)
      try await test.apply(linked.commit(.links, by: test.domain.node), by: test.domain.node)
      let absent = try await test.number()

      func mayRead(_ inode: TestInode, as principal: TestPrincipal) async throws -> [Bool] {
        try await service.call(as: principal) { connection in
          var permitted: [Bool] = []
          let request = Blocktree_V1_ReadSectorsRequest.with {
            $0.fileID = inode.fileID.message
            $0.runs = [.with { $0.count = 1 }]
          }
          let calls: [() async throws -> Void] = [
            { _ = try await connection.records(inode.fileID) }, { _ = try await connection.read(request) },
          ]
          for call in calls {
            do {
              try await call()
              permitted.append(true)
            } catch {
              #expect(StatusDetails(describing: error).reason == "PERMISSION_DENIED")
              permitted.append(false)
            }
          }
          return permitted
        }
      }
      for (inode, principal, isPermitted) in [
        (inner, bob, false), (free, bob, false), (given, bob, true), (staff, bob, false), (staff, cleo, true),
        (own, bob, true), (own, cleo, false), (linked, bob, true), (free, cleo, false), (free, ann, true),
        (dora, bob, false),
      ] {
        let expected = inode.fileID == dora.fileID ? [false, false] : [isPermitted, isPermitted]
        #expect(try await mayRead(inode, as: principal) == expected, "\(inode.fileID) as \(principal.path)")
        // Conditions and commits reveal no more than reads.
        if inode.fileID == own.fileID { continue }
        var mine = own
        var asking = try mine.commit(writing: sector(2), by: bob)
        asking.conditions = [.init(inode.fileID, 99)]
        if principal.path == bob.path {
          let refusal: SectorError =
            isPermitted ? .conflict(inode.fileID, current: inode.version) : .permissionDenied
          await expectRefused(refusal) { try await test.apply(asking, by: bob) }
        }
      }
      for version: Inodes.Version in [0, 1, 2] {
        for file in [free.fileID, absent] {
          var copy = own
          var asking = try copy.commit(writing: sector(2), by: bob)
          asking.conditions = [.init(file, version)]
          await expectRefused(.permissionDenied) { try await test.apply(asking, by: bob) }
        }
      }
      for (inode, isPermitted) in [(free, false), (given, true), (own, true)] {
        var copy = inode
        let commit = try copy.commit(writing: sector(3), by: bob)
        if isPermitted {
          try await test.apply(commit, by: bob)
        } else {
          await expectRefused(.permissionDenied) { try await test.apply(commit, by: bob) }
        }
      }
      // Nothing can be created there, either.
      let rules = AccessRules(owner: bob.path, group: .root, mode: Mode(truncating: 0o644))
      var new = TestInode(try await test.number(for: bob), type: .file, rules: rules, in: inner.fileID)
      let commit = try new.commit(by: bob)
      await expectRefused(.permissionDenied) { try await test.apply(commit, by: bob) }
    }
  }

  @Test("A process belongs to no group, and may read what its marks need")
  func processes() async throws {
    try await withService { service in
      let test = service.test
      let ann = test.domain.ann
      let site = try await self.make(.directory, mode: 0o700, of: ann, on: test)
      let store = try test.domain.principal(.process, "/site/store", services: [.sector])
      try await test.add(store, in: site.fileID)
      let shared = try await self.make(mode: 0o640, of: ann, on: test)
      let open = try await self.make(mode: 0o644, of: ann, on: test)
      try await service.call(as: store) { connection in
        let denied = await failure { _ = try await connection.records(shared.fileID) }
        #expect(denied.code == .permissionDenied)
        let records = try await connection.records(open.fileID, site.fileID, .rootDirectory)
        #expect(records.count == 3)
      }
      // Every person belongs to the group /.
      let seen = try await service.call(as: test.domain.bob) { try await $0.records(shared.fileID) }
      #expect(seen.count == 1)
    }
  }

  @Test("Below a delegated directory, no user has access until the directories above are known")
  func delegated() async throws {
    let site = try await DelegatedCluster()
    let group = try site.group
    let (ann, bob) = (site.domain.ann, site.domain.bob)
    try site.confirm(ann)
    try site.confirm(bob)
    var inode = try await site.inode(mode: 0o666, in: DelegatedCluster.home.directory)
    try await site.apply(inode.commit(by: site.fs), by: site.fs)
    @Sendable func attributes(_ mode: UInt32, _ file: FileID) -> AttributesPart {
      AttributesPart(
        fileID: file, version: 1, type: .directory,
        rules: AccessRules(owner: ann.path, group: .root, mode: Mode(truncating: mode)), changed: 1, created: 1)
    }
    func write(by principal: TestPrincipal) async throws {
      let commit = try inode.commit(writing: sector(1), by: principal)
      try await site.apply(commit, by: principal)
    }
    func expectClosed(_ comment: Comment, to users: [TestPrincipal]) async throws {
      for user in users {
        let before = inode
        await expectRefused(.permissionDenied, comment) { try await write(by: user) }
        inode = before
      }
    }
    try await expectClosed("not known", to: [ann, bob])
    let home = DelegatedCluster.home.directory
    group.provideAncestorAttributes { [attributes(0o755, .rootDirectory), attributes(0o755, home)] }
    try await write(by: bob)
    for modes in [(0o700, 0o755), (0o755, 0o700)] as [(UInt32, UInt32)] {
      group.provideAncestorAttributes { [attributes(modes.0, .rootDirectory), attributes(modes.1, home)] }
      try await expectClosed("\(modes)", to: [bob])
      try await write(by: ann)
    }
    group.provideAncestorAttributes { nil }
    try await expectClosed("not known any more", to: [ann, bob])
  }

  @Test(
    "A key of a directory above a delegated one opens its sealed files, unless a directory between is cut off",
    arguments: [(0, nil, true), (1, 1, true), (2, 2, true), (0, 1, false), (1, 2, false), (nil, nil, false)]
      as [(Int?, Int?, Bool)])
  func keyAboveHome(keyDepth: Int?, cutOffDepth: Int?, mayRead: Bool) async throws {
    let site = try await DelegatedCluster()
    let (ann, bob, home) = (site.domain.ann, site.domain.bob, DelegatedCluster.home.directory)
    try site.confirm(bob)
    var inode = try await site.inode(mode: 0o600, in: home)
    try await site.apply(inode.commit(by: site.fs), by: site.fs)
    let directories = (0..<3).map { depth in
      var part = AttributesPart(
        fileID: home, version: 1, type: .directory,
        rules: AccessRules(owner: ann.path, group: .root, mode: Mode(truncating: 0o700)), changed: 1, created: 1)
      if depth == keyDepth { part.readcaps = [Readcap(principal: bob.path, keyID: .zero, epoch: 1, sealedKey: [1])] }
      part.isCutOff = depth == cutOffDepth
      return part
    }
    try site.group.provideAncestorAttributes { directories }
    let (reader, file) = (SectorReader(cluster: try site.group, caller: bob.credential), inode.fileID.message)
    let records = try? await reader.records(.with { $0.fileIds = [file] })
    let sectors = try? await reader.beginRead(.with { ($0.fileID, $0.runs) = (file, [.with { $0.count = 1 }]) })
    #expect([records != nil, sectors != nil] == [mayRead, mayRead])
  }

  // MARK: At random

  /// An inode that has a name, with its current state.
  private struct Known {
    var inode: TestInode
    let parent: Int?
  }

  @Test(
    "Random commits never rename inodes, and change only what access by path allows", arguments: Seeds.random(4))
  func anything(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    let test = try await InProcessCluster()
    let people = [test.domain.ann, test.domain.bob, test.domain.cleo]
    let node = test.domain.node
    let modes: [UInt32] = [0o700, 0o755, 0o777, 0o770, 0o666, 0o640, 0o711, 0o602]
    var tree: [Known] = []
    for _ in 0..<24 {
      let directories = tree.indices.filter { tree[$0].inode.attributes.type == .directory }
      let parent = random.chance(20) ? nil : directories.randomElement(using: &random)
      let type: FileType = random.chance(45) ? .directory : .file
      let owner = people[random.number(0...2)]
      let entries =
        random.chance(25)
        ? [AccessEntry(.principal(people[random.number(0...2)].path), random.chance(50) ? .all : [.read])] : []
      let inode = try await self.make(
        type, mode: modes[random.number(0...modes.count - 1)], of: owner,
        in: parent.map { tree[$0].inode.fileID } ?? .rootDirectory, group: path(random.chance(30) ? "/staff" : "/"),
        entries: entries, on: test)
      tree.append(Known(inode: inode, parent: parent))
    }
    var appliedCount = 0
    for _ in 0..<160 {
      let principal = people[random.number(0...2)]
      let target = random.number(0...tree.count - 1)
      let other = tree[random.number(0...tree.count - 1)].inode
      var inode = tree[target].inode
      var commit = Commit()
      var isPermitted = false
      switch random.number(0...6) {
      case 0: commit.removals = [inode.fileID]
      case 1:
        commit.removals = [inode.fileID, other.fileID].sorted().reduce(into: []) { if $0.last != $1 { $0.append($1) } }
      case 2:
        inode.links.parents = random.bool() ? [] : [other.fileID]
        commit = try inode.commit(.links, by: principal)
      case 3:
        inode.attributes.rules.mode = Mode(truncating: modes[random.number(0...modes.count - 1)])
        if random.chance(20) { inode.attributes.rules.owner = principal.path }
        isPermitted = tree[target].inode.attributes.rules.owner == principal.path
        commit = try inode.commit(.attributes, by: principal)
      default:
        commit = try inode.commit(writing: sector(UInt8(random.number(0...255))), by: principal)
        isPermitted = inode.attributes.type == .file && Self.mayWrite(target, in: tree, as: principal)
        if random.chance(20), other.fileID != inode.fileID {
          // With a forbidden removal in the same commit, the whole commit must fail.
          commit.removals = [other.fileID]
          isPermitted = false
        }
      }
      let outcome = await test.perform([commit], by: principal)[0]
      let isApplied = (try? outcome.get()) != nil
      #expect(isApplied == isPermitted, Seeds.again(seed))
      if isApplied {
        tree[target].inode = inode
        appliedCount += 1
      }
    }
    #expect(appliedCount > 0, Seeds.again(seed))
    // Refused commits have changed nothing.
    for known in tree {
      let record = try #require(try await test.group.record(known.inode.fileID), Seeds.again(seed))
      #expect(record.version == known.inode.version, Seeds.again(seed))
      #expect(record.links.part.parents == known.inode.links.parents, Seeds.again(seed))
      #expect(record.links.signerChainDigest == node.credential.chainDigest, Seeds.again(seed))
      _ = try await test.read(known.inode)
    }
  }

  /// Whether a principal may write a file by its path. Checks every directory from the root down.
  private static func mayWrite(_ target: Int, in tree: [Known], as principal: TestPrincipal) -> Bool {
    func bits(_ rules: AccessRules, isOpen: Bool) -> Permission {
      if rules.owner == principal.path { return rules.mode.owner }
      if let entry = rules.entries.first(where: { $0.subject == .principal(principal.path) }) {
        return entry.permission
      }
      if rules.group.isRoot { return isOpen ? rules.mode.group : [] }
      if rules.group.isAncestor(of: principal.path) { return rules.mode.group }
      return isOpen ? rules.mode.others : []
    }
    var way: [Int] = []
    var next = tree[target].parent
    while let place = next {
      way.append(place)
      next = tree[place].parent
    }
    let isOpen = way.allSatisfy { bits(tree[$0].inode.attributes.rules, isOpen: true).contains(.execute) }
    return bits(tree[target].inode.attributes.rules, isOpen: isOpen).contains(.write)
  }
}
