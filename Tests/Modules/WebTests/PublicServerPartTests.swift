// SPDX-License-Identifier: Apache-2.0

import Foundation
import HTTPTypes
import NIOCore
import Synchronization
import TestSupport
import Testing
import Web

@Suite("The parts of the server for several people")
struct PublicServerPartTests {
  private final class Peer: Sendable {
    let isClosed: Mutex<Bool> = Mutex(false)

    init(_ table: ConnectionTable, _ source: String, person: String? = nil, isBusy: Bool = false) {
      table.add(ObjectIdentifier(self), from: source) { self.isClosed.withLock { $0 = true } }
      table.update(ObjectIdentifier(self), caller: person.map { .person($0) }, isBusy: isBusy)
    }

    var isOpen: Bool { self.isClosed.withLock { !$0 } }
  }

  @Test("a caller with many connections loses only its own", arguments: [nil, "/eve"], [false, true])
  func greedyCaller(person: String?, isBusy: Bool) {
    let table = ConnectionTable(countMax: 32)
    let others = [Peer(table, "a", person: "/ann"), Peer(table, "b"), Peer(table, "c", isBusy: true)]
    let flood = (0..<100).map { _ in Peer(table, "e", person: person, isBusy: isBusy) }
    let kept = others + [Peer(table, "d")]
    #expect(kept.count { $0.isOpen } == 4 && flood.count { $0.isOpen } == 28)
  }

  @Test("idle connections from many addresses displace neither logins nor downloads")
  func manySources() {
    let table = ConnectionTable(countMax: 32)
    let kept = (0..<6).flatMap { _ in [Peer(table, "a", person: "/ann"), Peer(table, "b", isBusy: true)] }
    let flood = (0..<100).map { Peer(table, "\($0)") }
    #expect(kept.count { $0.isOpen } == 12 && flood.count { $0.isOpen } == 20)
  }

  @Test("wrong attempts are limited for each key, also after many other keys")
  func attempts() {
    let (limiter, now) = (AttemptLimiter(), ContinuousClock.now)
    for _ in 0..<50 where limiter.admit("a", now: now) { limiter.refund("a") }
    #expect((0..<50).count { _ in limiter.admit("a", now: now) } == 10)
    #expect((0..<17_000).count { limiter.admit("\($0)", now: now) } == 17_000)
    #expect((0..<50).count { _ in limiter.admit("a", now: now + .seconds(12)) } == 2)
  }

  @Test("only the proxy's own header names the caller, and IPv6 callers count by their network")
  func sources() throws {
    let header = try #require(HTTPField.Name("X-Forwarded-For"))
    let peer = try SocketAddress(ipAddress: "127.0.0.1", port: 1)
    func head(_ source: RequestSource, _ forwarded: String..., host: String = "inner") -> RequestHead? {
      let fields = HTTPFields(forwarded.map { HTTPField(name: header, value: $0) })
      let request = HTTPRequest(method: .get, scheme: "http", authority: host, path: "/", headerFields: fields)
      return source.head(of: request, from: peer)
    }
    let proxy = RequestSource.proxy(host: "files.example")
    #expect(head(.peer, "192.0.2.1")?.source == "127.0.0.1" && head(proxy, "nonsense")?.source == "127.0.0.1")
    #expect(head(proxy, "192.0.2.1", "192.0.2.2, ::ffff:192.0.2.3")?.source == "192.0.2.3")
    #expect(Set(["2001:db8::1", "2001:db8::2", "2001:db8:0:1::1"].map { head(proxy, $0)?.source }).count == 2)
    #expect(head(proxy)?.origin == "https://files.example" && head(.peer)?.origin == "https://inner")
    #expect(head(.peer, host: "a; script-src *") == nil)
  }

  @Test("random text never becomes an unsafe host, or a redirect to another site", arguments: Seeds.random(1))
  func noise(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    let parts = [
      "a", "B", "1", "443", ":", "[", "]", "[::1]", ".", "..", "/", "/files", "\\", " ", ";", "é", "\r\n", "%2f",
    ]
    for _ in 0..<2_000 {
      let text = (0..<random.number(0...5)).map { _ in parts[random.number(0...parts.count - 1)] }.joined()
      if let address = HostAndPort(text) {
        #expect(HostAndPort(address.description) == address, Seeds.again(seed))
        #expect(!text.contains { "/\\ ;é\r\n%".contains($0) }, Seeds.again(seed))
      }
      let next = LoginPage(next: text).next
      #expect(next == "/" || next.hasPrefix("/files/") && !next.contains("/../"), Seeds.again(seed))
    }
  }

  @Test("the self-signed certificate changes only for a new name, before it expires, or if it is from the future")
  func selfSigned() throws {
    let scratch = try Scratch()
    // The last clock has not been set yet.
    let starts: [(String, Double)] = [
      ("nas", 0), ("nas", 700), ("nas", 815), ("::1", 815), ("::1", 815), ("::1", 0), ("::1", -15_000),
    ]
    let texts = try starts.map { host, days in
      let certificate = SelfSignedCertificate(directory: scratch.path, host: host)
      try certificate.renewIfDue(now: .now + days * 86_400)
      return try String(contentsOfFile: certificate.chainPath, encoding: .utf8)
    }
    #expect(texts.map { texts.firstIndex(of: $0) } == [0, 0, 2, 3, 3, 5, 5])
  }
}
