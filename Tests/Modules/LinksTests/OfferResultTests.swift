// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import TestDomains
import Testing
import Transport
import Trust

@testable import Links

@Suite("Connection offers")
struct OfferResultTests {
  private let domain: TestDomain
  private let caller: TransportSecurity.Identity
  private let target = path("/site/nas1")
  private let now: UInt64 = 1_800_000_000_000

  init() throws {
    self.domain = try TestDomain()
    self.caller = try self.domain.identity(.process, "/node1")
  }

  private func offer(_ addresses: [NetworkAddress] = []) -> DialBackOffer {
    DialBackOffer(to: self.target, token: LinkToken(), at: addresses, nowMilliseconds: self.now)
  }

  @Test("Encoding and decoding preserves an offer, and missing or additional bytes are refused")
  func coding() throws {
    let offer = self.offer([try NetworkAddress(parsing: "10.0.0.1:70"), try NetworkAddress(parsing: "[::1]:7")])
    #expect(try DialBackOffer(bytes: offer.bytes) == offer)
    for count in 0..<offer.bytes.count {
      #expect(throws: TrustError.self) { try DialBackOffer(bytes: Array(offer.bytes.prefix(count))) }
    }
    #expect(throws: TrustError.self) { try DialBackOffer(bytes: offer.bytes + [0]) }
  }

  @Test("An offer is valid for its signer only, and not after any change")
  func signer() throws {
    let verifier = ChainVerifier(root: self.domain.root)
    let signed = try SignedOffer(self.offer(), chain: self.caller.chain, key: self.caller.key)
    #expect(try signed.signer(verifier, at: .now).path.description == "/node1")
    let other = try self.domain.identity(.process, "/node2")
    let stranger = try TestDomain().identity(.process, "/node1")
    let changed = [
      SignedOffer(self.offer(), chain: signed.chain, signature: signed.signature),
      SignedOffer(signed.offer, chain: other.chain, signature: signed.signature),
      try SignedOffer(signed.offer, chain: self.caller.chain, key: other.key),
      try SignedOffer(signed.offer, chain: stranger.chain, key: stranger.key),
    ]
    for one in changed { #expect(throws: LinkError.refused(.forged)) { try one.signer(verifier, at: .now) } }
    // An expired certificate.
    #expect(throws: LinkError.refused(.forged)) { try signed.signer(verifier, at: .distantFuture) }
  }

  @Test("An offer is accepted once, in time, by its target")
  func ledger() throws {
    var ledger = AcceptedOffers(of: self.target)
    let offer = self.offer()
    try ledger.accept(offer, nowMilliseconds: self.now)
    #expect(throws: LinkError.refused(.replayed)) { try ledger.accept(offer, nowMilliseconds: self.now + 1) }
    try ledger.accept(self.offer(), nowMilliseconds: self.now)
    var other = AcceptedOffers(of: path("/site/nas2"))
    #expect(throws: LinkError.refused(.otherTarget)) { try other.accept(self.offer(), nowMilliseconds: self.now) }
    // The lifetime plus the permitted difference of two clocks.
    #expect(throws: LinkError.refused(.expired)) { try ledger.accept(self.offer(), nowMilliseconds: self.now + 90_001) }
    #expect(throws: LinkError.refused(.expired)) { try ledger.accept(self.offer(), nowMilliseconds: self.now - 60_001) }
  }

  @Test("Accepted offers are remembered until they expire, up to a limit")
  func bounded() throws {
    var ledger = AcceptedOffers(of: self.target)
    let first = self.offer()
    try ledger.accept(first, nowMilliseconds: self.now)
    for _ in 1..<LinkLimits.rememberedOfferCountMax { try ledger.accept(self.offer(), nowMilliseconds: self.now) }
    #expect(throws: LinkError.refused(.busy)) { try ledger.accept(self.offer(), nowMilliseconds: self.now) }
    #expect(throws: LinkError.refused(.replayed)) { try ledger.accept(first, nowMilliseconds: self.now + 90_000) }
    let later = DialBackOffer(to: self.target, token: LinkToken(), at: [], nowMilliseconds: self.now + 91_000)
    try ledger.accept(later, nowMilliseconds: self.now + 91_000)
  }
}
