// SPDX-License-Identifier: Apache-2.0

import Discovery
import Filesystem
import GRPCCore
import GRPCProtobuf
import Inodes
import Routes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@Suite("Permissions for lookups")
struct AnswersTests {
  private func query(_ kind: FindKind, _ scope: String, _ service: String? = "relay") throws -> FindQuery {
    FindQuery(kind: kind, service: try service.map { try Service($0) }, scope: path(scope))
  }

  private func find(
    _ side: TwoClusters.Side, _ kind: FindKind, _ scope: String, _ service: String? = "relay", by caller: Caller
  ) async throws -> FindAnswer {
    try await side.answers.find(self.query(kind, scope, service), by: caller)
  }

  /// Paths of the found processes; nil for a redirect.
  private func found(_ answer: FindAnswer) -> [String]? {
    guard case .found(let found) = answer else { return nil }
    return found.processes.map(\.path.description)
  }

  private func redirect(_ answer: FindAnswer) -> Redirect? {
    guard case .redirect(let redirect) = answer else { return nil }
    return redirect
  }

  /// Creates open and closed directories with relays in them.
  private func fill(_ tree: TwoClusters) async throws {
    try await tree.makeDirectory("/open")
    try await tree.put("/open/file")
    try await tree.put("/open/secret", mode: 0o600)
    try await tree.add(.process, "/open/p1", [.relay])
    try await tree.makeDirectory("/closed")
    try await tree.makeDirectory("/closed/inner")
    try await tree.add(.process, "/closed/p2", [.relay])
    try await tree.add(.process, "/closed/inner/p3", [.relay])
    try await tree.close("/closed")
    try await tree.add(.user, "/ann")
    try await tree.makeDirectory("/site/deep")
    try await tree.add(.process, "/site/deep/q", [.relay])
  }

  @Test("Anonymous callers find processes in directories that everyone may read")
  func anonymous() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      #expect(self.found(try await self.find(tree.root, .contained, "/open", by: .anonymous)) == ["/open/p1"])
      #expect(self.found(try await self.find(tree.root, .nearest, "/open/file", by: .anonymous)) == ["/open/p1"])
      // A missing directory counts like an empty one: a caller that may read the parent knows anyway.
      #expect(
        self.found(try await self.find(tree.root, .nearest, "/open/nothing/below", by: .anonymous)) == ["/open/p1"])
      #expect(self.found(try await self.find(tree.root, .contained, "/open/nothing", by: .anonymous)) == [])
      #expect(self.found(try await self.find(tree.root, .nearest, "/open", "sector", by: .anonymous)) == ["/node1"])
      for scope in ["/closed", "/closed/inner", "/closed/inner/more", "/open/secret"] {
        await #expect(throws: DiscoveryError.permissionDenied) {
          try await self.find(tree.root, .nearest, scope, by: .anonymous)
        }
      }
    }
  }

  @Test("Only callers that may read the scope get an answer")
  func readers() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let (owner, ann) = (try tree.caller("/owner"), try tree.caller("/ann"))
      #expect(self.found(try await self.find(tree.root, .contained, "/closed", by: owner)) == ["/closed/p2"])
      #expect(self.found(try await self.find(tree.root, .contained, "/open", by: ann)) == ["/open/p1"])
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await self.find(tree.root, .contained, "/closed", by: ann)
      }
      // The directory itself is readable, but the one above is closed.
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await self.find(tree.root, .contained, "/closed/inner", by: ann)
      }
    }
  }

  @Test("Processes may ask only about their own directory and those above")
  func processes() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let inner = try tree.caller("/closed/inner/p3")
      #expect(
        self.found(try await self.find(tree.root, .contained, "/closed/inner", by: inner)) == ["/closed/inner/p3"])
      #expect(self.found(try await self.find(tree.root, .contained, "/closed", by: inner)) == ["/closed/p2"])
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await self.find(tree.root, .contained, "/closed/inner/more", by: inner)
      }
      try await tree.makeDirectory("/closed/other", mode: 0o700)
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await self.find(tree.root, .contained, "/closed/other", by: inner)
      }
      // A filesystem service has the key of everything below its directory.
      try await tree.close("/closed", mode: 0o755)
      let filesystem = try await tree.add(.process, "/closed/fs", [.filesystem])
      try await tree.close("/closed")
      #expect(self.found(try await self.find(tree.root, .contained, "/closed/other", by: filesystem)) == [])
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await self.find(tree.root, .contained, "/open/secret", by: filesystem)
      }
    }
  }

  @Test("A user's marks do not make it a process, and callers without a stored credential get nothing")
  func strangers() async throws {
    try await TwoClusters.with { tree in
      let stranger = Caller.credential(
        try tree.domain.principal(.process, "/stranger", services: [.relay]).credential)
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await self.find(tree.root, .contained, "/", by: stranger)
      }
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await tree.root.answers.readCredential(path("/owner"), by: stranger)
      }
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await tree.root.answers.readCredential(path("/owner"), by: .anonymous)
      }
    }
  }

  @Test("A caller with a readcap may ask about everything below the directory")
  func readcaps() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      // The directory's key is sealed to the caller. Only the readcap counts, because the mark is gone.
      let caller = CallerIdentity.principal(path("/closed/fs"))
      #expect(
        try await !tree.root.filesystem.discovery.mayQueryProcesses(path("/closed/inner"), by: caller).isPermitted)
      try await tree.close("/closed", mode: 0o755)
      try await tree.add(.process, "/closed/fs", [.filesystem])
      try await tree.close("/closed")
      #expect(try await tree.root.filesystem.discovery.mayQueryProcesses(path("/closed/inner"), by: caller).isPermitted)
      #expect(
        try await tree.root.filesystem.discovery.mayQueryProcesses(path("/closed/nothing"), by: caller).isPermitted)
      #expect(try await !tree.root.filesystem.discovery.mayQueryProcesses(path("/open/secret"), by: caller).isPermitted)
    }
  }

  @Test("Every principal is redirected to another cluster, but learns who is above only with permission")
  func redirects() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let (owner, ann) = (try tree.caller("/owner"), try tree.caller("/ann"))
      // The cluster that stores the directory answers for the directory itself.
      #expect(self.found(try await self.find(tree.root, .contained, "/site", "sector", by: ann)) == ["/site/nas1"])
      let open = try #require(self.redirect(try await self.find(tree.root, .nearest, "/site/deep", "sector", by: ann)))
      #expect(open.directory == path("/site"))
      #expect(open.processes.map(\.path) == [path("/site/nas1")])
      #expect(open.nearestAboveIfReported?.directory == path("/site"))
      // From now on, only the owner has access.
      try await tree.close("/site")
      let closed = try #require(
        self.redirect(try await self.find(tree.root, .nearest, "/site/deep", "sector", by: ann)))
      #expect(closed.directory == path("/site"))
      #expect(closed.nearestAboveIfReported == nil)
      let told = try #require(
        self.redirect(try await self.find(tree.root, .nearest, "/site/deep", "sector", by: owner)))
      #expect(told.nearestAboveIfReported?.directory == path("/site"))
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await self.find(tree.root, .nearest, "/site/deep", by: .anonymous)
      }
    }
  }

  @Test("Anonymous callers are redirected only through directories that are open on both sides")
  func anonymousRedirects() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      #expect(self.redirect(try await self.find(tree.root, .contained, "/site/deep", by: .anonymous)) != nil)
      #expect(self.found(try await self.find(tree.site, .contained, "/site/deep", by: .anonymous)) == ["/site/deep/q"])
      #expect(self.redirect(try await self.find(tree.site, .contained, "/open", by: .anonymous))?.directory == .root)
      // The root directory's mode also applies below it in other clusters.
      try await tree.close("/")
      try await tree.site.filesystem.core.refreshAncestors()
      for scope in ["/site/deep", "/site", "/site/nothing", "/open"] {
        await #expect(throws: DiscoveryError.permissionDenied) {
          try await self.find(tree.site, .contained, scope, by: .anonymous)
        }
      }
    }
  }

  @Test("A process of a delegated directory answers for its contents, and redirects upwards")
  func site() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let nas = Caller.credential(tree.site.process)
      #expect(self.found(try await self.find(tree.site, .nearest, "/site/deep/x", by: nas)) == ["/site/deep/q"])
      #expect(self.found(try await self.find(tree.site, .contained, "/site", "sector", by: nas)) == ["/site/nas1"])
      let up = try #require(self.redirect(try await self.find(tree.site, .contained, "/open", by: nas)))
      #expect(up.directory == .root)
      #expect(up.processes.map(\.path) == [path("/node1")])
    }
  }

  @Test("Credential files are read from the cluster that stores them, and through it from elsewhere")
  func credentials() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      try await tree.add(.user, "/site/bob")
      let (ann, nas, node) = (
        try tree.caller("/ann"), Caller.credential(tree.site.process), Caller.credential(tree.root.process)
      )
      func bytes(_ text: String) throws -> [UInt8] { try tree.principal(text).file.bytes }
      func read(_ side: TwoClusters.Side, _ text: String, _ caller: Caller) async throws -> CredentialAnswer {
        try await side.answers.readCredential(path(text), by: caller)
      }
      guard case .file(let own, _) = try await read(tree.root, "/owner", ann) else {
        Issue.record("no file")
        return
      }
      #expect(try own.bytes == bytes("/owner"))
      #expect(own.directory == .rootDirectory)
      // The credential of the directory's own process is stored by the cluster above.
      guard case .file(let member, _) = try await read(tree.root, "/site/nas1", nas) else {
        Issue.record("no file")
        return
      }
      #expect(try member.bytes == bytes("/site/nas1"))
      guard case .redirect(let down) = try await read(tree.root, "/site/deep/q", ann) else {
        Issue.record("no redirect")
        return
      }
      #expect(down.directory == path("/site"))
      guard case .file(let deep, _) = try await read(tree.site, "/site/deep/q", node) else {
        Issue.record("no file")
        return
      }
      #expect(try deep.bytes == bytes("/site/deep/q"))
      guard case .redirect(let up) = try await read(tree.site, "/owner", nas) else {
        Issue.record("no redirect")
        return
      }
      #expect(up.directory == .root)
      // Users directly in the directory, and those from before its delegation, are unknown to this cluster, so it asks
      // the one above.
      let deepProcess = try tree.caller("/site/deep/q")
      for user in ["/site/bob", "/site/old/eve"] {
        guard case .file(let stored, _) = try await read(tree.site, user, deepProcess) else {
          Issue.record("no file of \(user)")
          return
        }
        #expect(try stored.bytes == bytes(user))
      }
      guard case .file(let eve, _) = try await read(tree.root, "/site/old/eve", ann) else {
        Issue.record("no file")
        return
      }
      #expect(try eve.bytes == bytes("/site/old/eve"))
      #expect(
        try await read(tree.root, "/nobody", ann) == .absent(lifetime: AnswerLifetime.negative, isConfirmed: true))
      for name in ["/site/nobody", "/site/deep/nobody", "/site/old/nobody"] {
        for caller in [node, deepProcess] {
          // Only the parent cluster can confirm that the directory itself has no such file.
          let isConfirmed = name == "/site/nobody" && caller.credential?.path == deepProcess.credential?.path
          let expected = CredentialAnswer.absent(lifetime: AnswerLifetime.negative, isConfirmed: isConfirmed)
          #expect(try await read(tree.site, name, caller) == expected, "\(name)")
        }
      }
    }
  }

  @Test("People cannot find out which credential files are in a delegated directory that is closed to them")
  func hiddenCredentials() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      try await tree.add(.user, "/site/bob")
      try await tree.close("/site")
      let (ann, owner) = (try tree.caller("/ann"), try tree.caller("/owner"))
      for name in ["/site/bob", "/site/nobody"] {
        await #expect(throws: DiscoveryError.permissionDenied, "\(name)") {
          try await tree.root.answers.readCredential(path(name), by: ann)
        }
      }
      var answers: [CredentialAnswer] = []
      for name in ["/site/old/eve", "/site/old/nobody"] {
        answers.append(try await tree.root.answers.readCredential(path(name), by: ann))
      }
      guard case .redirect(let redirect) = answers[0] else {
        Issue.record("\(answers[0])")
        return
      }
      #expect(redirect.directory == path("/site") && answers[0] == answers[1])
      for name in ["/site/bob", "/site/old/eve"] {
        guard case .file(let stored, _) = try await tree.root.answers.readCredential(path(name), by: owner) else {
          Issue.record("no file of \(name)")
          return
        }
        #expect(try stored.bytes == tree.principal(name).file.bytes)
      }
    }
  }

  @Test("A member without a copy redirects upwards, so that members never ask each other in a loop")
  func circles() async throws {
    try await TwoClusters.with { tree in
      let nas = Caller.credential(tree.site.process)
      let answer = try await tree.site.answers.readCredential(path("/site/bob"), by: nas)
      guard case .redirect(let redirect) = answer else {
        Issue.record("\(answer)")
        return
      }
      #expect(redirect.directory == .root)
      #expect(tree.calls.count("/node1") == 0)
    }
  }

  @Test("Routes are visible to the directory's owner, the root's owner, and processes at or above")
  func routes() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      try await tree.root.answers.requireOperator(try tree.caller("/owner"))
      try await tree.root.answers.requireOperator(Caller.credential(tree.root.process))
      try await tree.site.answers.requireOperator(Caller.credential(tree.root.process))
      for caller in [try tree.caller("/ann"), try tree.caller("/open/p1"), .anonymous] {
        await #expect(throws: DiscoveryError.permissionDenied) { try await tree.root.answers.requireOperator(caller) }
      }
    }
  }

  @Test("The owners of a process's directory and of the root directory are its operators")
  func operators() async throws {
    try await TwoClusters.with { tree in
      for name in ["/ann", "/bob"] { try await tree.add(.user, name) }
      for name in ["/ann", "/bob", "/owner"] {
        let credential = try #require(try tree.caller(name).credential)
        tree.site.group.remotePrincipals.confirm(
          .init(path: credential.path, keyID: credential.keyID, kind: .user, services: []), for: .seconds(3_600))
      }
      var change = AttributeChange()
      change.owner = path("/ann")
      _ = try await tree.root.filesystem.attributes.setAttributes(
        path("/site"), follow: false, change, OperationContext(caller: .principal(TwoClusters.owner)))
      try await tree.site.answers.requireOperator(try tree.caller("/ann"))
      try await tree.site.answers.requireOperator(try tree.caller("/owner"))
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await tree.site.answers.requireOperator(try tree.caller("/bob"))
      }
      await #expect(throws: DiscoveryError.permissionDenied) {
        try await tree.root.answers.requireOperator(try tree.caller("/ann"))
      }
    }
  }

  @Test("A process that cannot read directories knows its operators from other processes")
  func toldOwners() async throws {
    try await TwoClusters.with { tree in
      try await tree.add(.user, "/ann")
      let owners = Mutex<HomeAndRootOwners?>(nil)
      let operators = Operators(home: path("/site")) { () async throws(FilesystemError) in
        guard let known = owners.withLock({ $0 }) else { throw .parentUnreachable }
        return known
      }
      let answers = DiscoveryResponder(
        cluster: MemberCluster(tree.root.group), filesystem: nil, operators: operators, routes: tree.root.routes)
      let (ann, owner) = (try tree.caller("/ann"), try tree.caller("/owner"))
      await #expect(throws: DiscoveryError.parentUnreachable(nil)) { try await answers.requireOperator(ann) }
      #expect(operators.domainOwner == nil)
      // Processes beside and above it need not own anything.
      try await answers.requireOperator(Caller.credential(tree.root.process))
      owners.withLock { $0 = HomeAndRootOwners(home: path("/ann"), root: TwoClusters.owner) }
      try await answers.requireOperator(ann)
      try await answers.requireOperator(owner)
      #expect(operators.domainOwner == TwoClusters.owner)
      owners.withLock { $0 = HomeAndRootOwners(home: TwoClusters.owner, root: TwoClusters.owner) }
      await #expect(throws: DiscoveryError.permissionDenied) { try await answers.requireOperator(ann) }
    }
  }
}
