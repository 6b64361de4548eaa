// SPDX-License-Identifier: Apache-2.0

import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("The profile of a long-running client", .timeLimit(.minutes(15)))
struct ProfileReloaderTests {
  @Test("Each new connection uses the profile's current certificate")
  func renewed() async throws {
    let domain = try TestDomain()
    try await withDirectory { directory in
      let place = "\(directory)/profile"
      try domain.makeProfile(at: place)
      let shown = Mutex<[CertificateChain]>([])
      let refresh = try #require(
        ProfileReloader(Profile(contentsOf: place)) { identity in
          shown.withLock { $0.append(identity.chain) }
        })
      _ = try Profile.renew(place)
      await refresh.reloadIfDue()
      #expect(shown.withLock { $0.isEmpty })
      await refresh.reloadIfDue(now: .now + .seconds(60))
      try await eventually("another one is shown") { shown.withLock { !$0.isEmpty } }
      let renewed = try #require(try Profile(contentsOf: place).caller).credential.chain
      #expect(shown.withLock { $0 } == [renewed])
    }
  }

  @Test("A client whose only process is gone continues at one that was added to its profile meanwhile")
  func addedProcess() async throws {
    try await MockCluster.run { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        _ = try await client.statFilesystem()
        let added = cluster.members[1]
        try Profile.add(.init(path: added.path, addresses: ["\(added.address)"]), in: client.profile.directory)
        cluster.members[0].kill()
        try await eventually("the first process is gone") { !cluster.members[0].isConnected }
        cluster.state.withLock { $0.leader = 1 }
        try await eventually("the added process answers") { (try? await client.statFilesystem()) != nil }
      }
    }
  }

  @Test("Only new addresses count as added, and none if the user has given addresses")
  func addedAddresses() async throws {
    let domain = try TestDomain()
    try await withDirectory { directory in
      let place = "\(directory)/profile"
      try domain.makeProfile(at: place)
      let profile = try Profile(contentsOf: place)
      let usual = try #require(ProfileReloader(profile) { _ in })
      let (renewals, renewed) = AsyncStream.makeStream(of: Void.self)
      let directed = try #require(ProfileReloader(profile.starting(from: ["127.0.0.1:7003"])) { _ in renewed.yield() })
      try Profile.add(.init(path: "/node2", addresses: ["127.0.0.1:7002"]), in: place)
      _ = try Profile.renew(place)
      await usual.reloadIfDue(now: .now + .seconds(60))
      try await eventually("the profile is read") { !usual.addedProcesses.isEmpty }
      #expect(usual.addedProcesses.map { "\($0.path) \($0.addresses)" } == ["/node2 [127.0.0.1:7002]"])
      await directed.reloadIfDue(now: .now + .seconds(60))
      for await _ in renewals { break }
      #expect(directed.addedProcesses.isEmpty)
    }
  }

  @Test("The client keeps its certificate if the profile now has another principal's or none")
  func others() async throws {
    let domain = try TestDomain()
    try await withDirectory { directory in
      let (place, other) = ("\(directory)/profile", "\(directory)/other")
      try domain.makeProfile(at: place)
      try domain.makeProfile(at: other, path: "/people/bob")
      let profile = try Profile(contentsOf: place)
      #expect(ProfileReloader(profile.anonymous) { _ in } == nil)
      let count = Atomic(0)
      let refresh = try #require(ProfileReloader(profile) { _ in count.add(1, ordering: .relaxed) })
      try await Program.succeed("rm", ["-r", place])
      await refresh.reloadIfDue(now: .now + .seconds(60))
      try await Program.succeed("mv", [other, place])
      await refresh.reloadIfDue(now: .now + .seconds(120))
      #expect(count.load(ordering: .relaxed) == 0)
    }
  }
}
