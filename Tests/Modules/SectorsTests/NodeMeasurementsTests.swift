// SPDX-License-Identifier: Apache-2.0

import Inodes
import Raft
import Replication
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@Suite("The cluster of a delegated directory", .timeLimit(.minutes(15)))
struct NodeMeasurementsTests {
  @Test("The cluster knows its home and its members from copies of their credentials, also after a restart")
  func bootstrap() async throws {
    let site = try await DelegatedCluster()
    let home = DelegatedCluster.home
    let stranger = try site.domain.principal(.process, "/site-b/nas9", services: [.sector])
    func check() throws {
      let group = try site.group
      #expect(group.home == home)
      #expect(group.members.wantedMembers == [site.nas.path])
      #expect(group.roles.isMember(site.nas.credential) && !group.roles.isMember(site.fs.credential))
      #expect(group.roles.filesystemServiceDirectory(of: site.fs.credential) == home.directory)
      #expect(
        group.roles.isClusterWideFilesystemService(site.fs.credential)
          && !group.roles.isClusterWideFilesystemService(site.nas.credential))
      #expect(group.roles.confirms(site.fs.credential) && !group.roles.confirms(stranger.credential))
      #expect(group.credentials.processes(in: home.path).map(\.path) == [site.fs.path, site.nas.path])
      #expect(group.credentials.all.allSatisfy { $0.directory == home.directory && $0.fileID.generation == .root })
      #expect(group.generations.nextGeneration == 0)
    }
    try check()
    for orderly in [false, true] {
      try await site.reopen(orderly: orderly)
      try check()
    }
    let group = try site.group
    let credentials = try UnservedStore.credentials(of: group.store)
    #expect(credentials.isSectorHost(site.nas.credential))
    #expect(!credentials.isSectorHost(site.fs.credential))
    // A copied credential has no inode here.
    #expect(try await group.allocateInodes(1) == 3)
    await expectRefused(.wrongGeneration(.root)) { _ = try await group.record(file(71)) }
    await expectRefused(.wrongGeneration(.root)) {
      _ = try await group.generations.allocateGeneration(claim: claim(1), for: site.nas.path)
    }
  }

  @Test("The cluster does not start without a home, nor with credentials from another directory")
  func noHome() async throws {
    let test = try await DelegatedCluster()
    let directory = try test.group.store.configuration
    #expect(directory.generation == 2)
    let home = DelegatedCluster.home
    let elsewhere = try test.domain.principal(.process, "/site-c/nas1", services: [.sector])
    let wrong = [
      CredentialEntry(fileID: file(71), directory: home.directory, credential: elsewhere.file),
      CredentialEntry(fileID: file(71), directory: file(9), credential: test.nas.file),
    ]
    for entry in wrong {
      await expectRefused(.invalid(field: "members")) {
        try await Self.begin(InitialHomeData(home: home, members: [entry]), test)
      }
      await expectRefused(.invalid(field: "members")) {
        try await test.group.credentialCopies.setMemberCredentials([entry])
      }
    }
    await expectRefused(.dataLoss(nil, place: .store("fact group.home"))) { try await Self.begin(nil, test) }
    let same = DelegatedCluster.entry(test.nas, 71)
    await expectRefused(.invalid(field: "members")) {
      try await test.group.credentialCopies.setMemberCredentials([same, same])
    }
    let many = [CredentialEntry](repeating: same, count: SectorLimits.memberCredentialsMax + 1)
    await expectRefused(
      .tooLarge("members", limit: SectorLimits.memberCredentialsMax, found: SectorLimits.memberCredentialsMax + 1)
    ) { try await test.group.credentialCopies.setMemberCredentials(many) }
    // The root directory's cluster has the credential files themselves.
    let root = try await InProcessCluster()
    await expectRefused(.invalid(field: "generation")) {
      try await root.group.credentialCopies.setMemberCredentials([same])
    }
  }

  /// Opens an empty store.
  private static func begin(_ bootstrap: InitialHomeData?, _ site: DelegatedCluster) async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let place = scratch.path + "/store"
    try SectorStore.create(at: place, InProcessCluster.configuration(DelegatedCluster.generation))
    let store = try SectorStore.open(at: place, InProcessCluster.configuration(DelegatedCluster.generation))
    defer { store.stopWithoutCheckpoint() }
    _ = try await SectorCluster(
      store: store, generation: DelegatedCluster.generation, sectorSize: store.configuration.sectorSize,
      member: .init(credential: site.nas.credential, key: site.nas.key), verifier: site.domain.verifier,
      signatures: SignatureCache(), now: presentTime, bootstrap: bootstrap)
  }

  @Test("Member credentials from the cluster above are replaced in one durable change")
  func members() async throws {
    let site = try await DelegatedCluster()
    let second = try site.domain.principal(.process, "/site-b/nas2", services: [.sector])
    let renewed = try site.domain.principal(.process, "/site-b/fs1", services: [.filesystem, .sector], serial: 2)
    let first = [DelegatedCluster.entry(site.nas, 71), DelegatedCluster.entry(site.fs, 72)]
    let before = try site.group.replica.status.last
    try await site.group.credentialCopies.setMemberCredentials(first.reversed())
    #expect(try site.group.replica.status.last == before, "Nothing was different.")

    try await site.group.credentialCopies.setMemberCredentials([
      first[0], DelegatedCluster.entry(second, 73), DelegatedCluster.entry(renewed, 74),
    ])
    func check() throws {
      let group = try site.group
      #expect(group.members.wantedMembers == [site.nas.path, second.path, renewed.path])
      #expect(group.roles.isMember(second.credential) && group.roles.isMember(renewed.credential))
      // The service's key has changed.
      #expect(!group.roles.confirms(site.fs.credential) && group.roles.confirms(renewed.credential))
      #expect(group.credentials.entry(renewed.path)?.fileID == file(74))
    }
    try check()
    for orderly in [false, true] {
      try await site.reopen(orderly: orderly)
      try check()
    }
    try await site.group.credentialCopies.setMemberCredentials([first[0]])
    for orderly in [false, true] {
      let group = try site.group
      #expect(group.members.wantedMembers == [site.nas.path])
      #expect(!group.roles.confirms(second.credential) && !group.roles.confirms(renewed.credential))
      #expect(group.credentials.all.map(\.path) == [site.nas.path])
      try await site.reopen(orderly: orderly)
    }
    // The old credentials can return.
    try await site.group.credentialCopies.setMemberCredentials(first)
    #expect(try site.group.roles.confirms(site.fs.credential))
  }

  @Test("The last member's credential stays, even if the cluster above removes it")
  func needed() async throws {
    let site = try await DelegatedCluster()
    let group = try site.group
    let others = [DelegatedCluster.entry(site.fs, 72)]
    // Without this member, no change could be committed any more.
    await expectRefused(.processNeeded(site.nas.path)) { try await group.credentialCopies.setMemberCredentials(others) }
    #expect(group.members.wantedMembers == [site.nas.path])
    try await group.credentialCopies.setMemberCredentials([DelegatedCluster.entry(site.nas, 71)])
    #expect(group.credentials.all.map(\.path) == [site.nas.path])
  }

  @Test("Only filesystem services there and above can add names to the home directory")
  func home() async throws {
    let site = try await DelegatedCluster()
    let (ann, node) = (site.domain.ann, site.domain.node)
    let home = DelegatedCluster.home.directory
    try site.confirm(ann)
    var directory = try await site.inode(.directory, mode: 0o777, in: home)
    // Neither a member nor the file's owner: the home's permissions are unknown here.
    for principal in [site.nas, ann] {
      var attempt = directory
      let commit = try attempt.commit(by: principal)
      await expectRefused(.permissionDenied) { try await site.apply(commit, by: principal) }
    }
    try await site.apply(directory.commit(by: site.fs), by: site.fs)
    // Below the home, normal rules apply.
    try site.provideDirectoriesAbove()
    var below = try await site.inode(in: directory.fileID, by: ann)
    try await site.apply(below.commit(by: ann), by: ann)
    let made = below
    below.links.parents.append(home)
    var commit = try below.commit(.links, by: ann)
    await expectRefused(.permissionDenied) { try await site.apply(commit, by: ann) }
    below = made
    below.links.pending = .init(directory: home, operation: nil, since: 1, isCondemned: false)
    commit = try below.commit(.links, by: ann)
    await expectRefused(.permissionDenied) { try await site.apply(commit, by: ann) }
    // A process above counts as a filesystem service here as soon as it is confirmed.
    below = made
    below.links.parents.append(home)
    commit = try below.commit(.links, by: node)
    await expectRefused(.permissionDenied) { try await site.apply(commit, by: node) }
    try site.confirm(node, services: [.filesystem, .sector])
    try await site.apply(commit, by: node)
    // Only such services can remove names from the home.
    let linked = below
    below.links.parents.removeLast()
    commit = try below.commit(.links, by: ann)
    await expectRefused(.permissionDenied) { try await site.apply(commit, by: ann) }
    var removal = Commit()
    removal.removals = [directory.fileID]
    let refused = removal
    await expectRefused(.permissionDenied) { try await site.apply(refused, by: ann) }
    below = linked
    below.links.parents.removeLast()
    try await site.apply(below.commit(.links, by: site.fs), by: site.fs)
  }

  @Test("Inodes have parents of their own generation or the home, and the home has no credentials")
  func foreignParents() async throws {
    let site = try await DelegatedCluster()
    let home = DelegatedCluster.home.directory
    for other in [FileID.rootDirectory, file(71), FileID(generation: 3, inode: home.inode)] {
      var inode = try await site.inode(in: other)
      let commit = try inode.commit(by: site.fs)
      await expectRefused(.invalidRecord(inode.fileID, .contradiction("parents"))) {
        try await site.apply(commit, by: site.fs)
      }
      var pending = try await site.inode(in: home)
      pending.links.pending = .init(directory: other, operation: nil, since: 1, isCondemned: false)
      let marked = try pending.commit(by: site.fs)
      await expectRefused(.invalidRecord(pending.fileID, .contradiction("parents"))) {
        try await site.apply(marked, by: site.fs)
      }
    }
    var credential = try await site.inode(.credential, in: home)
    credential.credential = try site.domain.principal(.process, "/site-b/nas7", services: [.sector]).file
      .bytes
    let commit = try credential.commit(by: site.fs)
    await expectRefused(.invalidRecord(credential.fileID, .contradiction("parents"))) {
      try await site.apply(commit, by: site.fs)
    }
    // In generation 1, no parent can be of another generation.
    let test = try await InProcessCluster()
    let rules = AccessRules(owner: test.domain.ann.path, group: .root, mode: Mode(truncating: 0o644))
    let far = FileID(generation: 2, inode: 3)
    var inode = TestInode(try await test.number(), type: .file, rules: rules, in: far)
    let foreign = try inode.commit(by: test.domain.node)
    await expectRefused(.invalidRecord(inode.fileID, .contradiction("parents"))) {
      try await test.apply(foreign, by: test.domain.node)
    }
  }

  @Test("The cluster trusts its own credentials below its home, and processes of deeper clusters in theirs")
  func deeper() async throws {
    let site = try await DelegatedCluster()
    let home = DelegatedCluster.home.directory
    var people = try await site.inode(.directory, in: home)
    try await site.apply(people.commit(by: site.fs), by: site.fs)
    let eve = try site.domain.principal(.user, "/site-b/people/eve")
    let deep = try site.domain.principal(.process, "/site-b/rack/nas1", services: [.sector, .filesystem])
    var rack = try await site.inode(.directory, in: home)
    try await site.apply(rack.commit(by: site.fs), by: site.fs)
    for (principal, directory) in [(eve, people.fileID), (deep, rack.fileID)] {
      var inode = try await site.inode(.credential, in: directory)
      inode.credential = principal.file.bytes
      try await site.apply(inode.commit(by: site.fs), by: site.fs)
    }
    let group = try site.group
    #expect(group.roles.confirms(eve.credential) && group.roles.confirms(deep.credential))
    #expect(!group.roles.isMember(deep.credential) && group.roles.hostsSectorsAnywhere(deep.credential))
    #expect(
      group.roles.filesystemServiceDirectory(of: deep.credential) == rack.fileID
        && !group.roles.isClusterWideFilesystemService(deep.credential))
    // Only the root cluster knows which generations were allocated.
    rack.attributes.servedByGeneration = 9
    try await site.apply(rack.commit(.attributes, by: deep), by: deep)
    #expect(group.roles.isAuthoritativeForCredential(eve.path) && group.roles.isAuthoritativeForCredential(deep.path))
    // An unknown principal may be known to the cluster above.
    for text in ["/site-b/people/fay", "/site-b/rack/nas2", "/site-b/rack/people/gus"] {
      #expect(!group.roles.isAuthoritativeForCredential(path(text)), "\(text)")
    }
  }
}

@Suite("Guests", .timeLimit(.minutes(15)))
struct RemotePrincipalTests {
  @Test("A guest is accepted while its own cluster confirms it, with the same key and kind")
  func confirmation() async throws {
    let site = try await DelegatedCluster()
    let (ann, bob) = (site.domain.ann, site.domain.bob)
    let group = try site.group
    #expect(!group.roles.confirms(ann.credential))
    try site.confirm(ann)
    #expect(group.roles.confirms(ann.credential) && !group.roles.confirms(bob.credential))
    site.pass(.seconds(29))
    #expect(group.roles.confirms(ann.credential))
    try site.confirm(bob)
    site.pass(.seconds(2))
    #expect(!group.roles.confirms(ann.credential) && group.roles.confirms(bob.credential))
    group.remotePrincipals.forget(bob.path)
    #expect(!group.roles.confirms(bob.credential))
    // Another principal at the same path.
    let other = try site.domain.principal(.user, "/ann")
    try site.confirm(other)
    #expect(!group.roles.confirms(ann.credential) && group.roles.confirms(other.credential))
    group.remotePrincipals.confirm(
      .init(path: ann.path, keyID: ann.credential.keyID, kind: .process, services: [.filesystem]), for: .seconds(30))
    #expect(!group.roles.confirms(ann.credential))
  }

  @Test("A principal whose credential would be stored here cannot be a guest")
  func stored() async throws {
    let site = try await DelegatedCluster()
    let group = try site.group
    #expect(group.roles.isAuthoritativeForCredential(site.nas.path))
    // Credentials in a delegated home may be stored above, so these can be remote principals while they are unknown
    // here.
    for text in ["/", "/node1", "/site-b", "/site-b/ann", "/site-b/a/b/c", "/site-bb/x", "/site-a/x"] {
      #expect(!group.roles.isAuthoritativeForCredential(path(text)), "\(text)")
    }

    let test = try await InProcessCluster()
    let directory = try await test.makeFile(type: .directory)
    let root = try test.group
    let person = try test.domain.principal(.user, "/site-b/people/ann")
    let remotePrincipal = RemotePrincipals.RemotePrincipal(
      path: person.path, keyID: person.credential.keyID, kind: .user, services: [])
    root.remotePrincipals.confirm(remotePrincipal, for: .seconds(1_000))
    #expect(root.roles.isAuthoritativeForCredential(person.path) && !root.roles.confirms(person.credential))
    try await test.add(test.domain.principal(.process, "/site-b/nas1", services: [.sector]), to: directory.fileID)
    #expect(!root.roles.isAuthoritativeForCredential(person.path) && root.roles.confirms(person.credential))
    #expect(
      root.roles.isAuthoritativeForCredential(path("/site-b/fs1"))
        && root.roles.isAuthoritativeForCredential(path("/site-c/people/ann")))
    // Existing credentials stay valid.
    try await test.add(person, to: file(InProcessCluster.Inodes.staff))
    root.remotePrincipals.forget(person.path)
    #expect(root.roles.isAuthoritativeForCredential(person.path) && root.roles.confirms(person.credential))
  }

  @Test(
    "A guest acts as a filesystem service at or above the home, and as a storage process anywhere")
  func services() async throws {
    let site = try await DelegatedCluster()
    let group = try site.group
    let home = DelegatedCluster.home.directory
    func remotePrincipal(_ text: String, _ kind: VerifiedCredential.PrincipalKind = .process, _ services: [Service])
      throws -> VerifiedCredential
    {
      let principal = try site.domain.principal(kind, text, services: services)
      try site.confirm(principal, services: services)
      return principal.credential
    }
    let above = try remotePrincipal("/node7", .process, [.filesystem])
    #expect(
      group.roles.filesystemServiceDirectory(of: above) == home && group.roles.isClusterWideFilesystemService(above))
    #expect(!group.roles.isMember(above) && !group.roles.hostsSectorsAnywhere(above))
    let beside = try remotePrincipal("/site-a/fs1", .process, [.filesystem, .sector])
    #expect(
      group.roles.filesystemServiceDirectory(of: beside) == nil && !group.roles.isClusterWideFilesystemService(beside))
    #expect(group.roles.hostsSectorsAnywhere(beside) && !group.roles.isMember(beside))
    let user = try remotePrincipal("/user7", .user, [.filesystem, .sector])
    #expect(
      group.roles.filesystemServiceDirectory(of: user) == nil && !group.roles.hostsSectorsAnywhere(user)
        && group.roles.confirms(user))
    let plain = try remotePrincipal("/node8", .process, [])
    #expect(group.roles.filesystemServiceDirectory(of: plain) == nil)
    site.pass(.seconds(31))
    #expect(group.roles.filesystemServiceDirectory(of: above) == nil)
  }

  @Test("The number of guests is limited, and those that expire first are dropped first")
  func bound() {
    let remotePrincipals = RemotePrincipals()
    let key = Digest32(sha256: [1])
    for number in 0...RemotePrincipals.countMax {
      remotePrincipals.confirm(
        .init(path: path("/g\(number)"), keyID: key, kind: .user, services: []), for: .seconds(1_000 + number))
    }
    #expect(remotePrincipals.remotePrincipal(at: path("/g0")) == nil)
    #expect(
      remotePrincipals.remotePrincipal(at: path("/g1")) != nil
        && remotePrincipals.remotePrincipal(at: path("/g\(RemotePrincipals.countMax)")) != nil)
  }
}
