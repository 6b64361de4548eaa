// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

/// Interrupts an operation with another service's change, before each request to the cluster in turn: in the first
/// round before the first request, in the next round before the second, and so on.
@Suite("Operations interrupted at any moment")
struct AnyMomentTests {
  private struct Services {
    /// All requests of the first service pass through this gate.
    let gate: Gate
    let one: Filesystem
    let other: Filesystem

    /// - Parameters:
    ///   - change: The other service's change.
    ///   - body: The interrupted operation. Both closures get the number of the round.
    func atEachMoment(
      _ change: @escaping @Sendable (Int) async throws -> Void, _ body: (Int) async throws -> Void
    ) async throws {
      for round in 0..<1_000 {
        let failure = Mutex<(any Error)?>(nil)
        self.gate.interrupt(after: round) {
          do { try await change(round) } catch { failure.withLock { $0 = error } }
        }
        do { try await body(round) } catch {
          Issue.record(error, "in round \(round)")
          _ = self.gate.endInterruption()
          return
        }
        let isChanged = self.gate.endInterruption()
        if let error = failure.withLock({ $0 }) { throw error }
        if !isChanged {
          #expect(round > 0, "Nothing was asked for.")
          return
        }
      }
      Issue.record("It did not come to an end.")
    }
  }

  private static func withServices(_ body: (Services) async throws -> Void) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let (gate, process) = (Gate(), domain.process)
        let one = try await FilesystemParts(
          gatewayTo: GatedVolume(base: group, gate: gate, caller: process.credential), signatures: group.signatures,
          identity: process.credential, keys: process.keys, pool: domain.pool, home: nil, volumes: InProcessVolumes(),
          neighbours: RemoteLookups(), now: presentTime
        ).core
        try await body(Services(gate: gate, one: one, other: try await domain.filesystem(group)))
      }
    }
  }

  @Test("An operation finds a directory that is being replaced")
  func directory() async throws {
    try await Self.withServices { services in
      let (one, other) = (services.one, services.other)
      try await other.makeDirectory("/d")
      try await other.put("/f", [1])
      let replace: @Sendable (Int) async throws -> Void = { _ in
        try await other.makeDirectory("/new")
        // A directory with contents cannot be replaced, so the new one is removed instead.
        do { try await other.move("/new", to: "/d") } catch FilesystemError.notEmpty { try await other.remove("/new") }
      }
      let makings: [() async throws -> Void] = [
        { try await one.put("/d/x", [1]) },
        { try await one.makeDirectory("/d/x") },
        { _ = try await one.makeLink(path("/f"), as: path("/d/x"), one.asOwner) },
        { try await one.move("/f", to: "/d/x") },
      ]
      for make in makings {
        try await services.atEachMoment(replace) { _ in
          try await make()
          #expect(try await other.names("/d") == ["x"])
          try await other.remove("/d/x")
          try await other.put("/f", [1])
        }
      }
      try await services.atEachMoment(replace) { _ in
        let names = try await one.names("/d")
        #expect(names == [])
      }
    }
  }

  @Test("An operation reports that a directory was removed, although the parent cluster does not reveal that")
  func directoryOfParentCluster() async throws {
    let operations: [@Sendable (Filesystem, String) async throws -> Void] = [
      { _ = try await $0.put("\($1)/x", [1]) },
      { _ = try await $0.makeDirectory("\($1)/x") },
      { _ = try await $0.names($1) },
    ]
    // Only directories from before the delegation are stored by the parent cluster, so each round needs its own.
    let roundsMax = 32
    for operation in operations {
      try await DelegatedSite.with { root in
        for round in 0..<roundsMax { try await root.makeDirectory("/site/d\(round)") }
      } _: { site in
        site.rootGate.hidesMissingInodes.withLock { $0 = true }
        site.rootGate.dropsPins.withLock { $0 = true }
        let other = try await site.anotherSiteFilesystem()
        for round in 0..<roundsMax {
          let directory = "/site/d\(round)"
          let isRemoved = Mutex(false)
          site.rootGate.interrupt(after: round) {
            do {
              try await other.remove(directory)
              isRemoved.withLock { $0 = true }
            } catch FilesystemError.notEmpty {
              // The operation was faster.
            } catch {
              Issue.record(error, "in round \(round)")
            }
          }
          do { try await operation(site.siteFilesystem, directory) } catch FilesystemError.notFound {
            #expect(isRemoved.withLock { $0 }, "in round \(round)")
          }
          if !site.rootGate.endInterruption() {
            #expect(round > 0, "Nothing was asked for.")
            return
          }
        }
        Issue.record("It did not come to an end.")
      }
    }
  }

  @Test("An operation finds a file that is being replaced")
  func file() async throws {
    try await Self.withServices { services in
      let (one, other) = (services.one, services.other)
      try await other.put("/f", [1])
      let process = OpenFilesTests.Process(one)
      let uses: [() async throws -> Void] = [
        {
          let data = try await one.get("/f")
          #expect(data.count == 1)
        },
        { _ = try await one.write([2], to: path("/f"), at: 0, one.asOwner) },
        { _ = try await one.setAttributes(path("/f"), follow: true, AttributeChange(), one.asOwner) },
        { try await one.move("/f", to: "/f") },
        { try await process.files.close([try await process.open("/f")], for: InProcessDomain.owner) },
      ]
      for use in uses {
        try await services.atEachMoment({ _ in try await other.put("/f", [3]) }, { _ in try await use() })
      }
      await process.end()
    }
  }

  private static func request(_ number: Int, in session: [UInt8]) -> OperationContext {
    OperationContext(
      caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: UInt64(number + 1)))
  }

  @Test("A request that another service completes meanwhile reports success")
  func repetition() async throws {
    try await Self.withServices { services in
      let (one, other) = (services.one, services.other)
      try await other.put("/f", [1])
      let renames = try await one.openSession(owner: path("/owner"))
      let rename: @Sendable (Filesystem, Int) async throws -> Void = { filesystem, round in
        _ = try await filesystem.rename(path("/f"), to: path("/g"), noReplace: true, Self.request(round, in: renames))
      }
      try await services.atEachMoment({ try await rename(other, $0) }) { round in
        try await rename(one, round)
        try await other.move("/g", to: "/f")
      }
      let removals = try await one.openSession(owner: path("/owner"))
      let remove: @Sendable (Filesystem, Int) async throws -> Void = { filesystem, round in
        try await filesystem.remove(path("/f"), expecting: .file, Self.request(round, in: removals))
      }
      try await services.atEachMoment({ try await remove(other, $0) }) { round in
        try await remove(one, round)
        try await other.put("/f", [1])
      }
    }
  }
}
