// SPDX-License-Identifier: Apache-2.0

import Resolver
import Testing

@Suite("DNS names")
struct HostNameTests {
  @Test(
    "A name consists of labels",
    arguments: [
      ("example.org", "example.org"), ("Example.ORG.", "example.org"), ("a", "a"), ("xn--bcher-kva.example", nil),
      ("_blocktree._tcp.a-b.example", nil), ("1.2.3.4", nil),
    ] as [(String, String?)])
  func good(text: String, canonical: String?) throws {
    #expect(try DNSName(parsing: text).description == canonical ?? text)
  }

  @Test(
    "Empty, long and invalid labels are refused",
    arguments: [
      "", ".", "a..b", ".a", "a..", "a b", "bücher.example", "a/b", "a\0b", "a,b", "[::1]", "a:53",
      String(repeating: "a", count: 64) + ".example",
    ])
  func bad(text: String) {
    #expect(throws: ResolverError.self) { try DNSName(parsing: text) }
  }

  @Test("A name has at most 253 bytes, including that of its service")
  func long() throws {
    let label = String(repeating: "a", count: 62) + "."
    let longest = label + label + label + label + "b"
    #expect(longest.utf8.count == 253)
    #expect(try DNSName(parsing: longest).description == longest)
    #expect(throws: ResolverError.self) { try DNSName(parsing: longest + "b") }
    #expect(throws: ResolverError.self) { try DNSName(parsing: longest).serviceName(Resolver.service) }
  }
}

@Suite("Addresses of DNS servers")
struct NameServerTests {
  @Test(
    "IPv4 and IPv6 addresses are accepted, with or without a port",
    arguments: [
      ("192.0.2.1", "192.0.2.1:53"), ("192.0.2.1:5353", "192.0.2.1:5353"), ("2001:db8::1", "[2001:db8::1]:53"),
      ("[2001:db8::1]:5353", "[2001:db8::1]:5353"),
    ])
  func good(text: String, canonical: String) throws {
    #expect(try NameServer(parsing: text).description == canonical)
  }

  @Test(
    "Other text is refused",
    arguments: [
      "", "localhost", "localhost:53", "192.0.2.1:", "192.0.2.1:0", "192.0.2.1:65536", "192.0.2.1:+53", "192.0.2.1:053",
      "[192.0.2.1]:53", "[2001:db8::1]", "192.0.2.300", ":53",
    ])
  func bad(text: String) {
    #expect(throws: ResolverError.malformedServer(text)) { try NameServer(parsing: text) }
  }

  @Test("At most eight servers are accepted")
  func many() throws {
    let servers = (1...9).map { "192.0.2.\($0)" }
    #expect(
      try ResolverConfiguration.commaSeparatedServers(parsing: servers.prefix(8).joined(separator: ", ")).count == 8)
    #expect(throws: ResolverError.self) {
      try ResolverConfiguration.commaSeparatedServers(parsing: servers.joined(separator: ","))
    }
  }
}
