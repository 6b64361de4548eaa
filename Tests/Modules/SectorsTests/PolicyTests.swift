// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@Suite("Permission to commit")
struct PolicyTests {
  enum Who: String, CaseIterable, Sendable {
    case owner, member, named, other
  }

  @Test(
    "The stored mode and access list decide who may change contents",
    arguments: [
      (0o644, Who.owner, true), (0o444, .owner, false), (0o664, .member, true), (0o644, .member, false),
      (0o606, .member, false), (0o602, .other, true), (0o660, .other, false), (0o666, .named, false),
      (0o000, .owner, false), (0o622, .member, true),
    ] as [(UInt32, Who, Bool)])
  func contents(mode: UInt32, who: Who, isPermitted: Bool) async throws {
    let test = try await InProcessCluster()
    let named = try test.domain.principal(.user, "/named")
    var inode = try await test.makeFile(
      mode: mode, group: path("/staff"), entries: [AccessEntry(.principal(named.path), [.read, .execute])])
    let principal =
      switch who {
      case .owner: test.domain.ann
      case .member: test.domain.cleo
      case .named: named
      case .other: test.domain.bob
      }
    let commit = try inode.commit(writing: sector(1), by: principal)
    if isPermitted {
      try await test.apply(commit, by: principal)
    } else {
      await expectRefused(.permissionDenied) { try await test.apply(commit, by: principal) }
    }
  }

  @Test("Only the owner changes attributes, but cannot give the file away or move it to another cluster")
  func attributes() async throws {
    let test = try await InProcessCluster()
    let (ann, bob, node) = (test.domain.ann, test.domain.bob, test.domain.node)
    var inode = try await test.makeFile(mode: 0o666)
    let before = inode
    inode.attributes.rules.mode = Mode(truncating: 0o600)
    var commit = try inode.commit(.attributes, by: bob)
    await expectRefused(.permissionDenied) { try await test.apply(commit, by: bob) }
    // The owner's signature is valid in another principal's commit.
    inode = before
    inode.attributes.rules.mode = Mode(truncating: 0o600)
    commit = try inode.commit(.attributes, by: ann)
    await expectRefused(.permissionDenied) { try await test.apply(commit, by: bob) }
    try await test.apply(commit, by: ann)
    let stored = inode
    inode.attributes.rules.owner = bob.path
    commit = try inode.commit(.attributes, by: ann)
    await expectRefused(.permissionDenied) { try await test.apply(commit, by: ann) }
    inode = stored
    inode.attributes.servedByGeneration = 7
    commit = try inode.commit(.attributes, by: ann)
    await expectRefused(.permissionDenied) { try await test.apply(commit, by: ann) }
    inode = stored
    inode.attributes.isHeld = true
    commit = try inode.commit(.attributes, by: ann)
    await expectRefused(.permissionDenied) { try await test.apply(commit, by: ann) }
    // A filesystem service has checked the change itself, and names the principal that it acts for.
    inode = stored
    inode.attributes.rules.owner = bob.path
    inode.attributes.actingFor = ann.path
    try await test.apply(inode.commit(.attributes, by: node), by: node)
  }

  @Test("Only a filesystem service freezes an inode, or changes it and those below it", arguments: [false, true])
  func frozen(isBelow: Bool) async throws {
    let test = try await InProcessCluster()
    let (ann, node) = (test.domain.ann, test.domain.node)
    let directory = try await test.makeFile(mode: 0o777, type: .directory)
    let rules = AccessRules(owner: ann.path, group: .root, mode: Mode(truncating: 0o666))
    var inode = TestInode(try await test.number(for: ann), type: .file, rules: rules, in: directory.fileID)
    var other = TestInode(try await test.number(for: ann), type: .file, rules: rules, in: directory.fileID)
    try await test.apply(inode.commit(by: ann), by: ann)
    var item = isBelow ? directory : inode
    item.links.isFrozen = true
    var attempt = item
    let freezing = try item.commit(.links, by: node)
    await expectRefused(.permissionDenied) { try await test.apply(attempt.commit(.links, by: ann), by: ann) }
    try await test.apply(freezing, by: node)
    if !isBelow { (inode, other.links.isFrozen) = (item, true) }
    var (written, changed) = (inode, inode)
    item.links.isFrozen = false
    for commit in [
      try written.commit(writing: sector(1), by: ann), try changed.commit(.attributes, by: ann),
      try item.commit(.links, by: ann), try other.commit(by: ann),
    ] { await expectRefused(.permissionDenied) { try await test.apply(commit, by: ann) } }
    try await test.apply(inode.commit(writing: sector(2), by: node), by: node)
  }

  @Test("Only a filesystem service changes names; principals create nameless inodes where they may write")
  func names() async throws {
    let test = try await InProcessCluster()
    let (ann, bob, cleo, node) = (test.domain.ann, test.domain.bob, test.domain.cleo, test.domain.node)
    let open = try await test.makeFile(mode: 0o777, type: .directory)
    let closed = try await test.makeFile(mode: 0o755, type: .directory)
    let noDirectory = try await test.makeFile(mode: 0o777)
    func create(_ directory: FileID, by principal: TestPrincipal, owner: TestPrincipal? = nil) async throws -> TestInode
    {
      let rules = AccessRules(owner: (owner ?? principal).path, group: .root, mode: Mode(truncating: 0o666))
      var inode = TestInode(try await test.number(for: principal), type: .file, rules: rules, in: directory)
      try await test.apply(inode.commit(by: principal), by: principal)
      return inode
    }
    let mine = try await create(open.fileID, by: bob)
    for directory in [closed.fileID, .rootDirectory, noDirectory.fileID, file(9_999)] {
      await expectRefused(.permissionDenied) { _ = try await create(directory, by: bob) }
    }
    await expectRefused(.permissionDenied) { _ = try await create(open.fileID, by: bob, owner: ann) }
    // A new directory together with a file in it.
    let rules = AccessRules(owner: bob.path, group: .root, mode: Mode(truncating: 0o755))
    var directory = TestInode(try await test.number(for: bob), type: .directory, rules: rules, in: open.fileID)
    var below = TestInode(try await test.number(for: bob), type: .file, rules: rules, in: directory.fileID)
    var both = try directory.commit(by: bob)
    both.records += try below.commit(by: bob).records
    try await test.apply(both, by: bob)
    // Two directories that contain only each other are refused for every owner.
    for owner in [bob, cleo] {
      let rules = AccessRules(owner: owner.path, group: .root, mode: Mode(truncating: 0o777))
      var left = TestInode(try await test.number(for: cleo), type: .directory, rules: rules)
      var right = TestInode(try await test.number(for: cleo), type: .directory, rules: rules, in: left.fileID)
      left.links.parents = [right.fileID]
      var circle = try left.commit(by: cleo)
      circle.records += try right.commit(by: cleo).records
      await expectRefused(.permissionDenied) { try await test.apply(circle, by: cleo) }
    }

    // Neither the owner of an inode nor a writer of all its directories can move it.
    let named = try await test.makeFile(mode: 0o666)
    for (inode, principal) in [(mine, bob), (mine, ann), (mine, cleo), (named, ann), (named, bob)] {
      for parents in [[], [open.fileID], [open.fileID, open.fileID], [.rootDirectory, open.fileID], [closed.fileID]] {
        var moved = inode
        moved.links.parents = parents
        let commit = try moved.commit(.links, by: principal)
        await expectRefused(.permissionDenied) { try await test.apply(commit, by: principal) }
      }
    }
    var moved = named
    moved.links.parents = [.rootDirectory, open.fileID]
    try await test.apply(moved.commit(.links, by: node), by: node)
  }

  @Test("No principal can give the root directory a parent, or a directory two")
  func treeShape() async throws {
    let test = try await InProcessCluster()
    let (bob, node) = (test.domain.bob, test.domain.node)
    let open = try await test.makeFile(mode: 0o777, type: .directory)
    let other = try await test.makeFile(mode: 0o777, type: .directory)
    for principal in [bob, node] {
      for (number, parents) in [
        (FileID.rootDirectory, [open.fileID]), (file(1), [open.fileID]), (other.fileID, [.rootDirectory, open.fileID]),
        (file(InProcessCluster.Inodes.ann), [.rootDirectory, open.fileID]),
      ] {
        let record = try #require(try await test.group.record(number))
        var inode = TestInode(number, type: record.attributes.part.type, rules: record.attributes.part.rules)
        try inode.take(record)
        inode.credential = record.credential
        inode.links.parents = parents
        let commit = try inode.commit(.links, by: principal)
        await expectRefused(.invalidRecord(number, .contradiction("parents"))) {
          try await test.apply(commit, by: principal)
        }
      }
    }
  }

  @Test("Only a filesystem service marks an existing inode as pending")
  func pendingMark() async throws {
    let test = try await InProcessCluster()
    let (ann, bob, node) = (test.domain.ann, test.domain.bob, test.domain.node)
    let open = try await test.makeFile(mode: 0o777, type: .directory)
    let inode = try await test.makeFile(mode: 0o666)
    for principal in [bob, ann, node] {
      var marked = inode
      marked.links.pending = PendingMark(
        directory: open.fileID, operation: OperationID(session: [UInt8](repeating: 1, count: 16), sequence: 1), since: 1
      )
      let commit = try marked.commit(.links, by: principal)
      if principal.path == node.path {
        try await test.apply(commit, by: node)
      } else {
        await expectRefused(.permissionDenied) { try await test.apply(commit, by: principal) }
      }
    }
  }

  @Test("Only a filesystem service can act for another principal")
  func actingFor() async throws {
    let test = try await InProcessCluster()
    let (ann, bob, node) = (test.domain.ann, test.domain.bob, test.domain.node)
    var inode = try await test.makeFile(mode: 0o666)
    let before = inode
    inode.content.actingFor = ann.path
    let forged = try inode.commit(writing: sector(1), by: bob)
    await expectRefused(.permissionDenied) { try await test.apply(forged, by: bob) }
    inode = before
    inode.content.actingFor = bob.path
    let own = try inode.commit(writing: sector(1), by: bob)
    await expectRefused(.permissionDenied) { try await test.apply(own, by: bob) }
    inode = before
    inode.content.actingFor = bob.path
    try await test.apply(inode.commit(writing: sector(2), by: node), by: node)
    // The principal that a service acted for stays recorded when another part changes.
    try await test.apply(inode.commit(.attributes, by: ann), by: ann)
    #expect(try await test.group.record(inode.fileID)?.content.part.actingFor == bob.path)

    // A process with the mark in a directory is a filesystem service only below that directory.
    let directory = try await test.makeFile(mode: 0o755, type: .directory)
    let site = try test.domain.principal(.process, "/site/node2", services: [.filesystem])
    try await test.add(site, in: directory.fileID)
    let rules = AccessRules(owner: ann.path, group: .root, mode: Mode(truncating: 0o600))
    var below = TestInode(try await test.number(), type: .file, rules: rules, in: directory.fileID)
    below.content.actingFor = ann.path
    try await test.apply(below.commit(by: site), by: site)
    var outside = try await test.makeFile(mode: 0o644)
    outside.content.actingFor = ann.path
    let elsewhere = try outside.commit(writing: sector(1), by: site)
    await expectRefused(.permissionDenied) { try await test.apply(elsewhere, by: site) }
    // The process cannot move a file of another directory into its own, nor add a second name there, not even in a
    // directory that it owns.
    let readable = try await test.makeFile(mode: 0o644)
    let siteRules = AccessRules(owner: site.path, group: .root, mode: Mode(truncating: 0o777))
    var mine = TestInode(try await test.number(), type: .directory, rules: siteRules, in: directory.fileID)
    mine.attributes.actingFor = site.path
    try await test.apply(mine.commit(by: site), by: site)
    for parents in [[directory.fileID], [.rootDirectory, directory.fileID], [.rootDirectory, mine.fileID]] {
      var drawn = readable
      drawn.links.parents = parents
      for parts in [TestInode.Parts.all, .links] {
        var copy = drawn
        let taken = try copy.commit(parts, by: site)
        await expectRefused(.permissionDenied) { try await test.apply(taken, by: site) }
      }
    }
    // Write permission on the file changes nothing about that.
    var shared = try await test.makeFile(mode: 0o666)
    let stored = shared
    shared.links.parents = [.rootDirectory, mine.fileID]
    let linked = try shared.commit(.links, by: site)
    await expectRefused(.permissionDenied) { try await test.apply(linked, by: site) }
    shared = stored
    try await test.apply(shared.commit(writing: sector(1), by: site), by: site)
    shared.attributes.rules.owner = site.path
    let seized = try shared.commit(.attributes, by: site)
    await expectRefused(.permissionDenied) { try await test.apply(seized, by: site) }
    // Refused removals do not reveal whether the inode exists.
    for file in [
      outside.fileID, TestInode(try await test.number(), type: .file, rules: rules, in: .rootDirectory).fileID,
    ] {
      var removal = Commit()
      removal.removals = [file]
      await expectRefused(.notFound(file)) { try await test.apply(removal, by: site) }
    }
  }

  @Test("Each part needs a signature over exactly that part, made by the committing principal")
  func signatures() async throws {
    let test = try await InProcessCluster()
    let (ann, bob) = (test.domain.ann, test.domain.bob)
    var inode = try await test.makeFile(mode: 0o666)
    let before = inode
    let refusal = SectorError.badSignature(inode.fileID)
    let commit = try inode.commit(writing: sector(1), by: ann)
    await expectRefused(refusal, "signed by another") { try await test.apply(commit, by: bob) }
    let record = commit.records[0]

    func expectBad(_ what: Comment, _ content: Signed<ContentPart>) async {
      var bad = commit
      bad.records[0].content = content
      await expectRefused(refusal, what) { try await test.apply(bad, by: ann) }
    }
    let signed = record.content
    let chain = ann.credential.chainDigest
    let other = try ann.key.sign(Digest32(sha256: [1]), purpose: .contentPart)
    await expectBad("the signature of something else", try .init(body: signed.body, signature: other, signer: chain))
    let purpose = try ann.key.sign(signed.digest, purpose: .linksPart)
    await expectBad("another purpose", try .init(body: signed.body, signature: purpose, signer: chain))
    let stranger = try SigningKey().sign(signed.digest, purpose: .contentPart)
    await expectBad("another key", try .init(body: signed.body, signature: stranger, signer: chain))
    await expectBad(
      "another signer", try .init(body: signed.body, signature: signed.signature, signer: bob.credential.chainDigest))

    // Unsigned attributes with a valid signature of other attributes.
    var attributes = before.attributes
    attributes.version = 2
    attributes.rules.mode = Mode(truncating: 0o777)
    let old = try #require(before.record?.attributes)
    var unsigned = commit
    unsigned.records[0].attributes = try .init(
      body: attributes.encoded(), signature: old.signature, signer: chain)
    await expectRefused(refusal, "unsigned attributes") { try await test.apply(unsigned, by: ann) }
    try await test.apply(commit, by: ann)
  }

  @Test("A commit cannot bring back an old part or change a constant field")
  func constants() async throws {
    let test = try await InProcessCluster()
    let (ann, node) = (test.domain.ann, test.domain.node)
    var inode = try await test.makeFile(sectors: [0: sector(1)])
    try await test.apply(inode.commit(writing: sector(2), by: ann), by: ann)
    let first = try #require(inode.record)
    try await test.apply(inode.commit(writing: sector(3), by: ann), by: ann)
    let stored = inode
    func expectRefused(_ field: String, _ change: (inout TestInode) throws -> Commit) async throws {
      var copy = stored
      let commit = try change(&copy)
      await #expect(throws: SectorError.invalidRecord(stored.fileID, .contradiction(field))) {
        try await test.apply(commit, by: ann)
      }
    }
    // An old part with its valid signature, presented as the next version.
    try await expectRefused("version") { inode in
      var commit = try inode.commit(.attributes, by: ann)
      commit.records[0].content = first.content
      return commit
    }
    try await expectRefused("version") { inode in
      var commit = try inode.commit(.attributes, by: ann)
      let record = try #require(stored.record)
      commit.records[0] = InodeRecord(
        fileID: record.fileID, version: record.version.next, content: record.content, attributes: record.attributes,
        links: record.links)
      return commit
    }
    try await expectRefused("type") { inode in
      inode.attributes.type = .directory
      return try inode.commit(.attributes, by: ann)
    }
    try await expectRefused("type") { inode in
      inode.attributes.type = .superblock
      return try inode.commit(.attributes, by: ann)
    }
    try await expectRefused("created_ns") { inode in
      inode.attributes.created += 1
      return try inode.commit(.attributes, by: ann)
    }
    try await expectRefused("content_id") { inode in
      inode.content.stableContentID[0] ^= 1
      return try inode.commit(.content, by: ann)
    }
    try await expectRefused("inline_content") { inode in
      inode.content.inlineContent = [UInt8](repeating: 7, count: 28)
      return try inode.commit(.content, by: ann)
    }
    try await expectRefused("sector_size") { inode in
      inode.content.sectorSize = 8_192
      return try inode.commit(.content, by: ann)
    }
    var later = stored
    later.content.keyEpoch = 2
    later.content.unusedFencingToken = 5
    // The key epoch is also stored with the file's name, so only a filesystem service can change it.
    var alone = later
    let unnamed = try alone.commit(.content, by: ann)
    await #expect(throws: SectorError.permissionDenied) { try await test.apply(unnamed, by: ann) }
    try await test.apply(later.commit(.content, by: node), by: node)
    let epoch = later
    later.content.keyEpoch = 1
    let backwards = try later.commit(.content, by: ann)
    await #expect(throws: SectorError.invalidRecord(stored.fileID, .contradiction("key_epoch"))) {
      try await test.apply(backwards, by: ann)
    }
    later = epoch
    later.content.unusedFencingToken = 4
    let late = try later.commit(.content, by: ann)
    await #expect(throws: SectorError.fenced(current: 5)) { try await test.apply(late, by: ann) }
  }
}

@Suite("Credential files")
struct VerifiedCredentialTests {
  @Test("A committed credential makes its principal known, and removing it makes the principal unknown")
  func index() async throws {
    let test = try await InProcessCluster()
    let group = try test.group
    #expect(
      group.credentials.all.map(\.credential.claims.domainPath.path.description) == [
        "/ann", "/bob", "/node1", "/staff/cleo",
      ])
    let dora = try test.domain.principal(.user, "/dora")
    #expect(!group.roles.confirms(dora.credential))
    let added = try await test.add(dora, in: .rootDirectory)
    #expect(group.roles.confirms(dora.credential))
    // Principals are identified by key: another key at the same path is another principal.
    #expect(!group.roles.confirms(try test.domain.principal(.user, "/dora").credential))
    try await test.reopen(orderly: false)
    #expect(try test.group.roles.confirms(dora.credential))
    var removal = Commit()
    removal.removals = [added.fileID]
    try await test.apply(removal, by: test.domain.node)
    #expect(try !test.group.roles.confirms(dora.credential))
    try await test.reopen(orderly: true)
    #expect(try !test.group.roles.confirms(dora.credential))
    #expect(try test.group.roles.isMember(test.domain.node.credential))
    #expect(try !test.group.roles.isMember(test.domain.ann.credential))
  }

  @Test("Only a filesystem service commits a credential, once per path, signed by an authority")
  func admission() async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    let dora = try test.domain.principal(.user, "/dora")
    func commit(_ bytes: [UInt8], by principal: TestPrincipal) async throws -> Commit {
      let rules = AccessRules(owner: ann.path, group: .root, mode: Mode(truncating: 0o644))
      var inode = TestInode(try await test.number(), type: .credential, rules: rules)
      inode.credential = bytes
      return try inode.commit(by: principal)
    }
    let byPrincipal = try await commit(dora.file.bytes, by: ann)
    await expectRefused(.permissionDenied) { try await test.apply(byPrincipal, by: ann) }
    let foreign = try TestDomain().principal(.user, "/ann").file.bytes
    for bytes in [foreign, [1, 2, 3], Array(dora.file.bytes.dropLast())] {
      let bad = try await commit(bytes, by: test.domain.node)
      await expectError("badSignature", #"malformed("credential")"#) { try await test.apply(bad, by: test.domain.node) }
    }
    let good = try await commit(dora.file.bytes, by: test.domain.node)
    // Two concurrent commits of the same path: one of them succeeds.
    let rival = try await commit(dora.file.bytes, by: test.domain.node)
    let outcomes = await test.perform([good, rival], by: test.domain.node)
    #expect(outcomes.map { (try? $0.get()) != nil } == [true, false])
    await expectError(#"contradiction("credential")"#) { try await test.apply(rival, by: test.domain.node) }
    let taken = try await commit(test.domain.principal(.user, "/bob").file.bytes, by: test.domain.node)
    await expectError(#"contradiction("credential")"#) { try await test.apply(taken, by: test.domain.node) }
  }

  @Test("Only a newer credential replaces one, and a process may change only its own addresses")
  func replacement() async throws {
    let test = try await InProcessCluster()
    let (node, ann) = (test.domain.node, test.domain.ann)
    let addresses = [try NetworkAddress(parsing: "10.0.0.1:7000")]
    let keys = PrincipalKeys()
    func process(_ serial: UInt64, services: [Service] = []) throws -> TestPrincipal {
      try test.domain.principal(
        .process, "/node2", services: services, keys: keys, addresses: addresses, serial: serial)
    }
    let second = try process(2)
    var inode = try await test.add(second, in: .rootDirectory)
    func replace(_ file: CredentialFile, by principal: TestPrincipal) async throws {
      var copy = inode
      copy.credential = file.bytes
      var commit = Commit()
      let record = try #require(inode.record)
      commit.records = [
        InodeRecord(
          fileID: record.fileID, version: record.version.next, content: record.content, attributes: record.attributes,
          links: record.links, credential: file.bytes)
      ]
      try await test.apply(commit, by: principal)
      copy.credential = file.bytes
      try copy.take(commit.records[0])
      inode = copy
    }
    await expectError(#"contradiction("credential")"#) { try await replace(process(1).file, by: node) }
    await expectError(#"contradiction("credential")"#) {
      try await replace(process(2, services: [.sector]).file, by: node)
    }
    await expectError(#"contradiction("credential")"#) { try await replace(ann.file, by: node) }
    let moved = try CredentialAddresses(
      keyID: second.credential.keyID, addresses: [NetworkAddress(parsing: "10.0.0.2:7000")], serial: 2,
      issuedAtMilliseconds: 1
    ).signed(with: keys.signing)
    let elsewhere = second.file.replacing(addresses: moved)
    await expectRefused(.permissionDenied) { try await replace(elsewhere, by: ann) }
    let forged = SignedAddresses(
      addresses: moved.addresses, signature: try ann.key.sign(.zero, purpose: .credentialAddresses))
    await expectError("badSignature") {
      try await replace(second.file.replacing(addresses: forged), by: second)
    }
    try await replace(elsewhere, by: second)
    #expect(try test.group.credentials.entry(second.path)?.credential.addresses?.addresses.serial == 2)
    await expectError(#"contradiction("credential")"#) { try await replace(second.file, by: second) }
    // New marks need an authority's signature, and a filesystem service to commit them.
    let third = try process(3, services: [.filesystem])
    await expectError("permissionDenied") { try await replace(third.file.replacing(addresses: moved), by: second) }
    try await replace(third.file.replacing(addresses: moved), by: node)
    #expect(try test.group.roles.filesystemServiceDirectory(of: third.credential) == .rootDirectory)
  }
}

extension InProcessCluster {
  /// Adds a principal's credential file to a directory, as a filesystem service does.
  @discardableResult
  func add(_ principal: TestPrincipal, in directory: FileID) async throws -> TestInode {
    let rules = AccessRules(owner: self.domain.ann.path, group: .root, mode: Mode(truncating: 0o644))
    var inode = TestInode(try await self.number(), type: .credential, rules: rules, in: directory)
    inode.credential = principal.file.bytes
    try await self.apply(inode.commit(by: self.domain.node), by: self.domain.node)
    return inode
  }

  func perform(_ commits: [Commit], by principal: TestPrincipal) async -> [Result<CommitSuccess, any Error>] {
    guard let group = try? self.group else { return [] }
    return await group.perform(commits, by: principal.credential).map { $0.mapError { $0 } }
  }
}
