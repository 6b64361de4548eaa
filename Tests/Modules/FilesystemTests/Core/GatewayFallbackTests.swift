// SPDX-License-Identifier: Apache-2.0

import Inodes
import Synchronization
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Serving in place of a gateway")
struct GatewayFallbackTests {
  private final class Site: Sendable {
    let running: Mutex<Set<String>>
    let now = Mutex(ContinuousClock.now)

    init(running: Set<String>) { self.running = Mutex(running) }

    func makeFallback() -> GatewayFallback {
      GatewayFallback(
        isServing: { node in self.running.withLock { $0.contains(node.path.description) } },
        now: { self.now.withLock { $0 } })
    }
  }

  private static func node(_ name: String, _ services: [Service]) -> KnownProcess {
    KnownProcess(path: TestDomains.path(name), services: services, addresses: [])
  }

  private let nodes = [
    Self.node("/disk", [.sector]), Self.node("/door1", [.filesystem]), Self.node("/door2", [.filesystem]),
  ]

  @Test(
    "The parent serves only if it reaches the storage, but no gateway",
    arguments: [["/disk"], ["/disk", "/door2"], ["/door1"], []] as [[String]])
  func decision(running: [String]) async {
    let fallback = Site(running: Set(running)).makeFallback()
    #expect(await fallback.isNeeded(at: .rootDirectory, nodes: self.nodes) == (running == ["/disk"]))
  }

  @Test("The parent does not serve a site that has a full node")
  func fullNode() async {
    let nodes = self.nodes + [Self.node("/full", [.sector, .filesystem])]
    #expect(await Site(running: ["/disk"]).makeFallback().isNeeded(at: .rootDirectory, nodes: nodes) == false)
  }

  @Test("The next call notices a stopped gateway, and a later call notices its return")
  func outage() async {
    let site = Site(running: ["/disk", "/door1"])
    let fallback = site.makeFallback()
    #expect(await fallback.isNeeded(at: .rootDirectory, nodes: self.nodes) == false)
    site.running.withLock { $0 = ["/disk"] }
    #expect(await fallback.isNeeded(at: .rootDirectory, nodes: self.nodes))
    site.running.withLock { $0 = ["/disk", "/door1"] }
    #expect(await fallback.isNeeded(at: .rootDirectory, nodes: self.nodes))
    site.now.withLock { $0 += .seconds(60) }
    #expect(await fallback.isNeeded(at: .rootDirectory, nodes: self.nodes) == false)
  }
}
