// SPDX-License-Identifier: Apache-2.0

import TestDomains
import Testing
import Transport
import Trust

@testable import Links

@Suite("Fair shares of relayed connections")
struct LinkShareTests {
  private let start = ContinuousClock.now

  @Test("Operators get tunnels and requests even when other callers have used up theirs")
  func kept() throws {
    var (table, requests) = (TunnelTable(LinkLimits()), ConcurrentRequestLimiter())
    func take(_ principal: String, mayUseReserve: Bool = false) -> (tunnel: Bool, request: Bool) {
      let tokens = TunnelBroker.Tokens(caller: LinkToken(), target: LinkToken())
      let tunnel: Void? = try? table.prepareTunnel(
        tokens, for: path(principal), to: path("/site/nas1"), mayUseReserve: mayUseReserve, now: self.start)
      let request: Void? = try? requests.begin(path(principal), mayUseReserve: mayUseReserve)
      return (tunnel != nil, request != nil)
    }
    for number in 0..<4_000 { _ = take("/p\(number % 40)") }
    #expect(table.tunnels.count == 224)
    #expect(take("/ann") == (false, false))
    #expect(take("/owner", mayUseReserve: true) == (true, true))
  }

  @Test("One caller's many requests do not block those of others")
  func offers() throws {
    let target = path("/site/nas1")
    var ledger = AcceptedOffers(of: target)
    func take(_ principal: String, mayUseReserve: Bool = false, at time: UInt64 = 1_000_000) -> Bool {
      let offer = DialBackOffer(to: target, token: LinkToken(), at: [], nowMilliseconds: time)
      let taken: Void? = try? ledger.accept(
        offer, from: path(principal), mayUseReserve: mayUseReserve, nowMilliseconds: time)
      return taken != nil
    }
    var count = 0
    while take("/ann") { count += 1 }
    #expect(count == 3_584)
    #expect(take("/bob") && take("/owner", mayUseReserve: true))
    // Old requests expire.
    #expect(take("/ann", at: 2_000_000))
  }
}
