// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("A client of several clusters", .timeLimit(.minutes(15)))
struct RoutedClientTests {
  /// Runs the root cluster and the cluster of the delegated directory /site-b.
  private func withTwoClusters(
    site count: Int = 1, rootIncarnation: UInt64? = nil,
    _ body: (_ root: MockCluster, _ site: MockCluster) async throws -> Void
  ) async throws {
    let domain = try TestDomain()
    let warrant = try rootIncarnation.map {
      try RecoveryWarrant(
        signedBy: domain.authority.key, root: domain.root, generation: 1, incarnation: $0,
        process: TreePath(parsing: "/node1"), member: 1, issuedAtMilliseconds: 1)
    }
    try await MockCluster.run(1, of: domain, incarnation: warrant) { root in
      try await MockCluster.run(count, in: "/site-b", of: domain) { site in
        root.redirect(to: site) { $0.hasPrefix("/site-b/") }
        site.redirect(to: root) { !($0 + "/").hasPrefix("/site-b/") }
        try await body(root, site)
      }
    }
  }

  private func asked(_ cluster: MockCluster) -> [String] { cluster.state.withLock { $0.askedPaths } }
  private func files(_ cluster: MockCluster) -> [String] { cluster.state.withLock { $0.files.keys.sorted() } }

  @Test("A client follows a redirect, and then goes to the right cluster directly")
  func redirect() async throws {
    try await self.withTwoClusters { root, site in
      try await root.withClient(knowing: [0]) { client in
        try await client.makeDirectory("/site-b/x")
        try await client.makeDirectory("/site-b/x/y")
        _ = try await client.stat("/site-b/x/y")
        try await client.makeDirectory("/home")
      }
      #expect(self.asked(root) == ["/site-b/x", "/home"])
      #expect(self.files(root) == ["/home"] && self.files(site) == ["/site-b/x", "/site-b/x/y"])
      // Each cluster has its own session: it would refuse an id of the other one.
      #expect(root.state.withLock { $0.sessions.count } == 1 && site.state.withLock { $0.sessions.count } == 1)
    }
  }

  @Test("Operations of one client go to several clusters, and each is applied once")
  func session() async throws {
    try await self.withTwoClusters { root, site in
      try await root.withClient(knowing: [0]) { client in
        try await client.withFileSession { session in
          try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<200 {
              let path = number.isMultiple(of: 2) ? "/d\(number)" : "/site-b/d\(number)"
              group.addTask { _ = try await session.makeDirectory(path) }
            }
            try await group.waitForAll()
          }
          let asked = self.asked(root).count
          try await session.makeDirectory("/site-b/last")
          #expect(self.asked(root).count == asked)
        }
      }
      #expect(self.files(root).count == 100 && self.files(site).count == 101)
      #expect(root.state.withLock { $0.appliedCount } == 100 && site.state.withLock { $0.appliedCount } == 101)
    }
  }

  @Test("Each cluster that has forgotten its session gets a new one")
  func forgottenSessions() async throws {
    try await self.withTwoClusters { root, site in
      root.redirect(to: site, lifetime: 0) { $0.hasPrefix("/site-b/") }
      try await root.withClient(knowing: [0]) { client in
        try await client.makeDirectory("/home")
        try await client.makeDirectory("/site-b/one")
        for cluster in [root, site] { cluster.state.withLock { $0.sessions = [] } }
        // The root cluster looks for the operation's session before it checks the path.
        let askedCount = Mutex(0)
        root.redirect(to: site, lifetime: 0) { path in
          askedCount.withLock { count in
            count += 1
            return count > 1
          }
        }
        try await client.makeDirectory("/site-b/two")
      }
      #expect(self.files(root) == ["/home"] && self.files(site) == ["/site-b/one", "/site-b/two"])
      #expect(root.state.withLock { $0.appliedCount } == 1 && site.state.withLock { $0.appliedCount } == 2)
    }
  }

  @Test("Uploads and downloads follow redirects, even if the source can be read only once")
  func transfers() async throws {
    let content = makeBytes(3 << 20) { UInt8(truncatingIfNeeded: $0 &* 31 ^ $0 >> 11) }
    try await self.withTwoClusters { root, site in
      try await withDirectory { directory in
        try Data(content).write(to: URL(fileURLWithPath: "\(directory)/source"))
        try await root.withClient(knowing: [0]) { client in
          try await client.upload(fromFile: "\(directory)/source", to: "/site-b/one")
          // Another client, which has no route yet.
          try await root.withClient(knowing: [0]) { client in
            _ = try await client.write(to: "/site-b/two") { try await $0.write(content) }
          }
          try await root.withClient(knowing: [0]) { client in
            try await client.download("/site-b/two", toFile: "\(directory)/copy")
          }
        }
        #expect(try Data(contentsOf: URL(fileURLWithPath: "\(directory)/copy")) == Data(content))
      }
      #expect(self.files(root) == [] && self.files(site) == ["/site-b/one", "/site-b/two"])
      #expect(site.state.withLock { $0.files.values.allSatisfy { $0.bytes == content } })
    }
  }

  @Test("An expired route is requested again from the cluster above")
  func expiry() async throws {
    try await self.withTwoClusters { root, site in
      root.redirect(to: site, lifetime: 0) { $0.hasPrefix("/site-b/") }
      try await root.withClient(knowing: [0]) { client in
        for number in 0..<3 { try await client.makeDirectory("/site-b/\(number)") }
      }
      #expect(self.asked(root).count == 3)
      #expect(self.files(site).count == 3 && site.state.withLock { $0.sessions.count } == 1)
    }
  }

  @Test("An expired route is used while the cluster above does not answer")
  func cutOff() async throws {
    try await self.withTwoClusters { root, site in
      root.redirect(to: site, lifetime: 0) { $0.hasPrefix("/site-b/") }
      let configuration = ClientConfiguration(connectionPatience: .zero, reconnectionPatience: .zero)
      try await root.withClient(knowing: [0], configuration: configuration) { client in
        try await client.makeDirectory("/site-b/one")
        await root.members[0].end()
        // This call makes the client notice the broken connection. Otherwise the next change would have an unknown
        // outcome.
        await #expect(throws: BlocktreeError.self) { try await client.statFilesystem() }
        try await client.makeDirectory("/site-b/two")
        await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/home") }
      }
      #expect(self.files(site) == ["/site-b/one", "/site-b/two"])
    }
  }

  @Test("The cluster above names other processes if the known ones are unreachable")
  func failover() async throws {
    try await self.withTwoClusters(site: 2) { root, site in
      let (first, second) = (site.members[0], site.members[1])
      let answers = Mutex("\(first.path)=\(first.address)")
      root.state.withLock { state in
        state.redirect = { path in
          guard path.hasPrefix("/site-b/") else { return nil }
          return MockCluster.Redirect(directory: "/site-b", processes: answers.withLock { $0 })
        }
      }
      let configuration = ClientConfiguration(connectionPatience: .zero, reconnectionPatience: .zero)
      try await root.withClient(knowing: [0], configuration: configuration) { client in
        try await client.makeDirectory("/site-b/one")
        answers.withLock { $0 = "\(second.path)=\(second.address)" }
        site.state.withLock { $0.leader = 1 }
        await first.end()
        // Wait until the client notices the broken connection. Otherwise the next change would have an unknown
        // outcome.
        try await eventually("the client has no connection to the first process") {
          let connections = client.core.shared.pool.connections + client.core.clusters.compactMap(\.openConnection)
          return !connections.contains { "\($0.peer.path)" == first.path && $0.isUsable }
        }
        try await client.makeDirectory("/site-b/two")
      }
      #expect(self.files(site) == ["/site-b/one", "/site-b/two"])
      #expect(self.asked(root) == ["/site-b/one", "/site-b/two"])
    }
  }

  @Test("A change that may have been applied by unreachable processes is not repeated elsewhere")
  func unsettled() async throws {
    try await self.withTwoClusters { root, site in
      let configuration = ClientConfiguration(connectionPatience: .zero, reconnectionPatience: .zero)
      try await root.withClient(knowing: [0], configuration: configuration) { client in
        try await client.makeDirectory("/site-b/one")
        var client = client
        client.timeout = .seconds(300)
        // From now on the root cluster would accept the change itself.
        root.state.withLock { $0.redirect = nil }
        site.state.withLock { $0.diesAfterApplying = true }
        await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/site-b/two") }
      }
      #expect(self.files(root) == [] && self.files(site) == ["/site-b/one", "/site-b/two"])
    }
  }

  @Test("A client that starts at a deeper cluster is redirected upwards, and caches the route")
  func upwards() async throws {
    try await self.withTwoClusters { root, site in
      try await site.withClient(knowing: [0]) { client in
        try await client.makeDirectory("/home")
        try await client.makeDirectory("/home/ann")
        try await client.makeDirectory("/site-b/x")
      }
      #expect(self.asked(site) == ["/site-b/x"] && site.state.withLock { $0.askedScopes } == ["/"])
      #expect(self.files(root) == ["/home", "/home/ann"])
    }
  }

  @Test("A process at an address without a name tells its directory")
  func bareAddress() async throws {
    try await self.withTwoClusters { root, site in
      try await site.withProfile([0]) { profile in
        let bare = try profile.starting(from: ["\(site.members[0].address)"])
        try await withClient(bare) { client in
          try await client.makeDirectory("/home")
          try await client.makeDirectory("/site-b/x")
          try await client.makeDirectory("/home/ann")
        }
      }
      #expect(self.asked(site) == ["/site-b/x"] && site.state.withLock { $0.askedScopes } == ["/"])
      #expect(self.files(root) == ["/home", "/home/ann"])
    }
  }

  @Test("The error of a redirect loop names the step where it ended")
  func loop() async throws {
    try await self.withTwoClusters { root, site in
      site.redirect(to: root) { _ in true }
      try await root.withClient(knowing: [0]) { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/site-b/x") }
        #expect(error?.reason == .redirected)
        #expect(error?.metadata["hop"] == "2" && error?.metadata["from"] == "/site-b", "\(String(describing: error))")
        #expect(error?.metadata["directory"] == "/")
      }
    }
  }

  @Test("A redirect that breaks the schema's rules is refused")
  func malformed() async throws {
    try await self.withTwoClusters { root, site in
      let address = site.members[0].address
      root.state.withLock { state in
        state.redirect = { _ in MockCluster.Redirect(directory: "/site-b", processes: "/other/node1=\(address)") }
      }
      try await root.withClient(knowing: [0]) { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/site-b/x") }
        #expect(error?.reason == .malformedAnswer)
      }
      #expect(self.asked(site) == [])
    }
  }

  @Test("The client follows symbolic links to another cluster, and errors name the original path")
  func links() async throws {
    try await self.withTwoClusters { root, site in
      let redirect = MockCluster.Redirect(
        directory: "/site-b", processes: site.processes, path: "/site-b/real/x")
      root.state.withLock { state in state.redirect = { $0 == "/link/x" ? redirect : nil } }
      try await root.withClient(knowing: [0]) { client in
        try await client.makeDirectory("/link/x")
        #expect(self.asked(site) == ["/site-b/real/x"] && self.files(site) == ["/site-b/real/x"])
        site.state.withLock { state in state.redirect = { _ in MockCluster.Redirect(directory: "/x", processes: "") } }
        let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/link/x") }
        #expect(error?.metadata["path"] == "/link/x")
      }
    }
  }

  @Test("After a break, a watch follows a symbolic link to another cluster again")
  func watchedLink() async throws {
    try await self.withTwoClusters { root, site in
      let processes = site.processes
      @Sendable func link(to target: String) {
        let redirect = MockCluster.Redirect(directory: "/site-b", processes: processes, path: target)
        root.state.withLock { state in state.redirect = { _ in redirect } }
      }
      link(to: "/site-b/old")
      let report = Blocktree_V1_WatchResponse.with { $0.position = Data([1]) }
      site.state.withLock { $0.watchAnswers = [[report], [report]] }
      try await root.withClient(knowing: [0]) { client in
        try await client.watch("/link") { _ in link(to: "/site-b/new") }
      }
      let requests = site.state.withLock { $0.watchRequests }
      #expect(requests.map(\.path) == ["/site-b/old", "/site-b/new"])
      #expect(requests.last?.position == Data([1]))
    }
  }

  @Test("A watch retries one loop of redirects after a report, but a lasting loop ends it")
  func watchedLoop() async throws {
    try await self.withTwoClusters { root, site in
      let report = Blocktree_V1_WatchResponse.with { $0.position = Data([1]) }
      site.state.withLock { $0.watchAnswers = [[report], [report]] }
      try await root.withClient(knowing: [0]) { client in
        let error = await #expect(throws: BlocktreeError.self) {
          try await client.watch("/site-b/work") { _ in site.redirect(to: root) { _ in true } }
        }
        #expect(error?.reason == .redirected)
      }
      // The report, the first loop, and its retry.
      #expect(self.asked(site).count >= 3)
    }
  }

  @Test("Links out of a directory can be read through, but not changed through")
  func linksOut() async throws {
    try await self.withTwoClusters { root, site in
      try await root.withClient(knowing: [0]) { client in
        let home = try await client.makeDirectory("/home")
        let redirect = MockCluster.Redirect(directory: "/", processes: root.processes, path: "/home")
        site.state.withLock { state in state.redirect = { _ in redirect } }
        #expect(try await client.stat("/site-b/link").id == home.id)
        let before = self.asked(root).filter { !$0.hasPrefix("/site-b/") }
        let changes: [@Sendable () async throws -> Void] = [
          { _ = try await client.makeDirectory("/site-b/link") },
          { _ = try await client.rename("/site-b/link/a", to: "/site-b/link/b") },
          { _ = try await client.write(to: "/site-b/link") { try await $0.write([1]) } },
        ]
        for (index, change) in changes.enumerated() {
          let error = await #expect(throws: BlocktreeError.self, "\(index)") { try await change() }
          #expect(error?.reason == .redirected, "\(index): \(String(describing: error))")
          #expect(error?.message.contains("name that path itself") == true, "\(index)")
        }
        #expect(self.asked(root).filter { !$0.hasPrefix("/site-b/") } == before)
        #expect(self.files(root) == ["/home"] && root.state.withLock { $0.renames.isEmpty })
      }
    }
  }

  @Test("A source that can be read once is read once, also through links")
  func onceThroughLink() async throws {
    try await self.withTwoClusters { root, site in
      let redirect = MockCluster.Redirect(directory: "/site-b", processes: site.processes, path: "/site-b/real/x")
      root.state.withLock { state in state.redirect = { $0 == "/link/x" ? redirect : nil } }
      try await root.withClient(knowing: [0]) { client in
        // Like a pipe: data that was read is gone.
        let rest = Mutex(makeBytes(2 << 20) { UInt8(truncatingIfNeeded: $0 >> 8) }[...])
        let content = rest.withLock { Array($0) }
        _ = try await client.write(to: "/link/x") { file in
          while true {
            let part = rest.withLock { rest in
              defer { rest = rest.dropFirst(128 << 10) }
              return Array(rest.prefix(128 << 10))
            }
            if part.isEmpty { return }
            try await file.write(part)
          }
        }
        #expect(site.state.withLock { $0.files["/site-b/real/x"]?.bytes == content })
      }
    }
  }

  @Test("An upload whose source is partly consumed is not redirected")
  func redirectedMidway() async throws {
    try await self.withTwoClusters { root, site in
      let redirect = MockCluster.Redirect(directory: "/site-b", processes: site.processes, path: "/site-b/x")
      root.state.withLock { state in
        let asked = Mutex(0)
        state.redirect = { _ in
          asked.withLock { asked in
            asked += 1
            return asked > 1 ? redirect : nil
          }
        }
      }
      try await root.withClient(knowing: [0]) { client in
        let count = Mutex(0)
        var unbuffered = client
        unbuffered.buffersUploads = false
        let error = await #expect(throws: BlocktreeError.self) {
          // The directory is delegated between the client's lookup and the write.
          _ = try await unbuffered.write(to: "/x") { file in
            if count.withLock({ count in
              count += 1
              return count
            }) == 1 {
              try await file.write(Array(repeating: 1, count: 128 << 10))
            }
          }
        }
        #expect(error?.reason == .busy && count.withLock { $0 } == 1)
      }
      #expect(self.files(site) == [])
    }
  }

  @Test("Files can be renamed within a cluster, but not between clusters")
  func rename() async throws {
    try await self.withTwoClusters { root, site in
      try await root.withClient(knowing: [0]) { client in
        try await client.rename("/site-b/a", to: "/site-b/b")
        try await client.rename("/a", to: "/b")
        for (from, to) in [("/a", "/site-b/b"), ("/site-b/b", "/a")] {
          let error = await #expect(throws: BlocktreeError.self) { try await client.rename(from, to: to) }
          #expect(error?.reason == .crossGeneration)
        }
      }
      #expect(root.state.withLock { $0.renames } == ["/a /b"])
      #expect(site.state.withLock { $0.renames } == ["/site-b/a /site-b/b"])
    }
  }

  @Test("Renaming through links works if both names end up in one cluster")
  func renameThroughLink() async throws {
    try await self.withTwoClusters { root, site in
      let redirect = MockCluster.Redirect(directory: "/site-b", processes: site.processes)
      root.state.withLock { state in
        state.redirect = { path in
          var redirect = redirect
          if path.hasPrefix("/link") { redirect.path = "/site-b/real" + path.dropFirst("/link".count) }
          return redirect.path != nil || path.hasPrefix("/site-b/") ? redirect : nil
        }
      }
      try await root.withClient(knowing: [0]) { client in
        try await client.rename("/link/a", to: "/site-b/b")
        let error = await #expect(throws: BlocktreeError.self) { try await client.rename("/link/a", to: "/b") }
        #expect(error?.reason == .crossGeneration)
      }
      #expect(site.state.withLock { $0.renames } == ["/site-b/real/a /site-b/b"])
    }
  }

  @Test("The cluster above stores the credentials of a cluster's own processes")
  func credential() async throws {
    try await self.withTwoClusters { root, site in
      try await withDirectory { directory in
        try root.domain.makeProfile(at: "\(directory)/profile")
        let profile = try Profile(contentsOf: "\(directory)/profile").starting(from: ["\(root.members[0].address)"])
        let request = try CredentialRequest(keys: PrincipalKeys(), issuedAtMilliseconds: 1).pemRepresentation
        // The cluster itself stores those of its people.
        root.redirect(to: site) { $0.hasPrefix("/site-b/") && $0 != "/site-b/node2" }
        try await withClient(profile) { client in
          try await client.makeDirectory("/site-b/people")
          let package = try await client.issueCredential(
            .process(services: ["sector"]), at: "/site-b/node2", request: request, lifetime: .seconds(600),
            replaces: true)
          #expect(package.credentialDirectory?.inode.rawValue == 5)
          _ = try await client.issueCredential(
            .user, at: "/site-b/people/eve", request: request, lifetime: .seconds(600), replaces: true)
        }
      }
      let places = [root, site].map { cluster in
        cluster.state.withLock { state in
          state.credentials.compactMap { try? CredentialFile(bytes: $0).claims.domainPath.path.description }
        }
      }
      #expect(places == [["/site-b/node2"], ["/site-b/people/eve"]])
    }
  }

  @Test(
    "A credential is issued although a clock was far ahead when a former one was issued or removed",
    arguments: ["REMOVED", "OLD_SERIAL"])
  func futureSerial(_ detail: String) async throws {
    try await MockCluster.run(1) { cluster in
      try await withDirectory { directory in
        try cluster.domain.makeProfile(at: "\(directory)/profile")
        let profile = try Profile(contentsOf: "\(directory)/profile").starting(from: ["\(cluster.members[0].address)"])
        let request = try CredentialRequest(keys: PrincipalKeys(), issuedAtMilliseconds: 1).pemRepresentation
        try await withClient(profile) { client in
          func issue() async throws {
            _ = try await client.issueCredential(
              .user, at: "/eve", request: request, lifetime: .seconds(600), replaces: true)
          }
          let inTheYear2096: UInt64 = 4_000_000_000_000
          cluster.state.withLock { $0.refusedCredentials = (detail, inTheYear2096) }
          try await issue()
          let serials = cluster.state.withLock { state in
            state.credentials.compactMap { try? CredentialFile(bytes: $0).claims.serial }
          }
          #expect(serials == [inTheYear2096 + 1])
          // No clock can show this time.
          cluster.state.withLock { $0.refusedCredentials = (detail, .max) }
          let error = await #expect(throws: BlocktreeError.self) { try await issue() }
          #expect(error?.metadata["detail"] == detail)
        }
      }
    }
  }

  @Test("A recovery of one cluster does not affect another one")
  func incarnations() async throws {
    try await self.withTwoClusters(rootIncarnation: 3) { root, site in
      try await root.withClient(knowing: [0]) { client in
        try await client.makeDirectory("/home")
        try await client.makeDirectory("/site-b/x")
      }
      #expect(self.files(site) == ["/site-b/x"])
    }
  }

  @Test("After a route has expired, processes that the cluster above no longer names are not asked")
  func revoked() async throws {
    let clock = TestClock()
    try await self.withTwoClusters(site: 2) { root, site in
      try await root.withProfile([0]) { profile in
        try await BlocktreeClient.withClient(profile, now: clock.now) { client in
          try await client.makeDirectory("/site-b/a")
          // From now on the first process declines all calls, and the test counts them.
          let left = MockCluster.Redirect(
            directory: "/site-b", processes: "\(site.members[1].path)=\(site.members[1].address)")
          root.state.withLock { $0.redirect = { $0.hasPrefix("/site-b/") ? left : nil } }
          // The second process has declined the first call if connecting to the first process was slow.
          site.state.withLock { ($0.leader, $0.declinations) = (1, [0, 0]) }
          clock.advance(by: .seconds(30))
          try await client.makeDirectory("/site-b/b")
          #expect(site.state.withLock { $0.declinations } == [0, 0])
          #expect(self.asked(root) == ["/site-b/a", "/site-b/b"])
        }
      }
    }
  }

  // MARK: Queries

  private func found(_ directory: String, _ names: [String]) -> Blocktree_V1_FoundProcesses {
    .with { found in
      found.directory = names.isEmpty ? "" : directory
      found.processes = names.map { name in
        .with {
          $0.path = "\(directory == "/" ? "" : directory)/\(name)"
          $0.services = ["filesystem"]
          $0.addresses = ["10.0.0.1:1"]
        }
      }
      found.lifetimeMs = 30_000
    }
  }

  @Test("Processes are found through redirects, and the steps are reported")
  func find() async throws {
    try await self.withTwoClusters { root, site in
      let member = site.members[0]
      let (above, here, none) = (self.found("/", ["node1"]), self.found("/site-b", ["node1"]), self.found("/", []))
      root.state.withLock { state in
        state.findings = { request in
          guard request.scope.hasPrefix("/site-b/") else { return .with { $0.found = above } }
          return .with {
            $0.redirect.directory = "/site-b"
            $0.redirect.lifetimeMs = 30_000
            $0.redirect.processes = [
              .with {
                $0.path = member.path
                $0.addresses = ["\(member.address)"]
              }
            ]
            $0.redirect.nearestAbove = above
          }
        }
      }
      site.state.withLock { state in
        state.findings = { request in .with { $0.found = request.service == "filesystem" ? here : none } }
      }
      try await root.withClient(knowing: [0]) { client in
        let first = try await client.find(.nearest, service: "filesystem", scope: "/site-b/x")
        #expect(first.found.directory == "/site-b" && first.found.processes.map(\.path) == ["/site-b/node1"])
        #expect(
          first.steps == [
            FindStep(directory: "/", process: nil, event: .asking(isKnown: true)),
            FindStep(
              directory: "/", process: "/node1",
              event: .redirected(to: "/site-b", processCount: 1, lifetime: .seconds(30))),
            FindStep(directory: "/site-b", process: nil, event: .asking(isKnown: false)),
            FindStep(directory: "/site-b", process: "/site-b/node1", event: .answered),
          ])
        let second = try await client.find(.nearest, service: "filesystem", scope: "/site-b/x")
        #expect(second.found.processes == first.found.processes && second.steps.count == 1)
        guard case .remembered? = second.steps.first?.event else { Issue.record("\(second.steps)"); return }
        // The repeated lookup starts at the cluster that answered.
        let anew = try await client.find(.nearest, service: "filesystem", scope: "/site-b/x", refresh: true)
        #expect(anew.steps.map(\.event) == [.asking(isKnown: true), .answered])
        // No process in /site-b has a relay.
        let third = try await client.find(.contained, service: "relay", scope: "/site-b/x")
        #expect(third.found.processes.isEmpty && third.found.directory == nil)
        // The cluster that knows the nearest one was not asked at first.
        let fourth = try await client.find(.nearest, service: "relay", scope: "/site-b/x")
        #expect(fourth.found.directory == "/" && fourth.steps.first?.directory == "/site-b")
      }
      try await root.withClient(knowing: [0]) { client in
        let result = try await client.find(.nearest, service: "relay", scope: "/site-b/x")
        #expect(result.found.directory == "/" && result.steps.last?.event == .fallback(to: "/"))
      }
    }
  }

  @Test("A deeper cluster's processes are not trusted about directories above them")
  func answersAbove() async throws {
    try await self.withTwoClusters { root, site in
      let (right, wrong) = (self.found("/", ["node1"]), self.found("/", ["evil"]))
      let member = site.members[0]
      root.state.withLock { state in
        state.findings = { _ in
          .with {
            $0.redirect.directory = "/site-b"
            $0.redirect.lifetimeMs = 30_000
            $0.redirect.processes = [
              .with {
                $0.path = member.path
                $0.addresses = ["\(member.address)"]
              }
            ]
            $0.redirect.nearestAbove = right
          }
        }
      }
      site.state.withLock { state in state.findings = { _ in .with { $0.found = wrong } } }
      try await root.withClient(knowing: [0]) { client in
        let result = try await client.find(.nearest, service: "filesystem", scope: "/site-b/x")
        #expect(result.found.processes.map(\.path) == ["/node1"] && result.steps.last?.event == .fallback(to: "/"))
      }
    }
  }

  @Test("Answers with processes outside the requested scope are refused")
  func implausible() async throws {
    try await self.withTwoClusters { root, _ in
      let elsewhere = self.found("/other", ["node1"])
      root.state.withLock { state in state.findings = { _ in .with { $0.found = elsewhere } } }
      try await root.withClient(knowing: [0]) { client in
        for kind in [FindKind.nearest, .contained] {
          let error = await #expect(throws: BlocktreeError.self) {
            try await client.find(kind, service: nil, scope: "/home")
          }
          #expect(error?.reason == .malformedAnswer)
        }
      }
    }
  }
}
