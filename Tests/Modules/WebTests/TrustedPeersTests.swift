// SPDX-License-Identifier: Apache-2.0

import Glibc
import NIOCore
import NIOEmbedded
import Synchronization
import Testing

@testable import Web

@Suite("The owners of connections to the local page")
struct TrustedPeersTests {
  private final class Kernel: Sendable {
    let owner = Mutex(PeerOwner.user(geteuid()))
    let lookupCount = Mutex(0)

    func findOwner() -> PeerOwner {
      self.lookupCount.withLock { $0 += 1 }
      return self.owner.withLock { $0 }
    }
  }

  @Test("A trusted connection is looked up once, and its verdict serves no other connection")
  func trusted() throws {
    let (kernel, first, second) = (Kernel(), EmbeddedChannel(), EmbeddedChannel())
    let peers = TrustedPeers { _ in kernel.findOwner() }
    for _ in 0..<10 { #expect(peers.contains(first)) }
    #expect(kernel.lookupCount.withLock { $0 } == 1)
    kernel.owner.withLock { $0 = .user(geteuid() + 1) }
    #expect(peers.contains(first) && !peers.contains(second))
    _ = try first.finish()
    #expect(!peers.contains(first))
  }

  @Test("Only a known owner earns lasting trust", arguments: [PeerOwner.user(geteuid() + 1), .unknown, .unsupported])
  func others(owner: PeerOwner) {
    let (kernel, channel) = (Kernel(), EmbeddedChannel())
    kernel.owner.withLock { $0 = owner }
    let peers = TrustedPeers { _ in kernel.findOwner() }
    for _ in 0..<3 { #expect(peers.contains(channel) == (owner == .unsupported)) }
    #expect(kernel.lookupCount.withLock { $0 } == 3)
  }
}
