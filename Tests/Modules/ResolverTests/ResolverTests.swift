// SPDX-License-Identifier: Apache-2.0

import DNSFixture
import Foundation
import Resolver
import TestSupport
import Testing

@Suite(
  "Lookups with a real DNS server",
  .needs("dnsmasq"))
struct ResolverTests {
  private func addresses(_ text: String, at server: DNSServer) async throws -> [String] {
    var random = SeededRandom()
    return try await server.resolver().processAddresses(of: name(text), using: &random).map {
      "\($0.ipAddress) \($0.port)"
    }
  }

  @Test("The targets' addresses are returned in the order of priority")
  func services() async throws {
    let server = try await DNSServer([
      "--srv-host=_blocktree._tcp.example.test,c.example.test,7003,30,0",
      "--srv-host=_blocktree._tcp.example.test,a.example.test,7001,10,5",
      "--srv-host=_blocktree._tcp.example.test,b.example.test,7002,20,5",
      "--host-record=a.example.test,192.0.2.1", "--host-record=b.example.test,192.0.2.2",
      "--host-record=c.example.test,192.0.2.3", "--host-record=example.test,192.0.2.9",
    ])
    #expect(
      try await self.addresses("example.test", at: server) == ["192.0.2.1 7001", "192.0.2.2 7002", "192.0.2.3 7003"])
    // Names are case-insensitive.
    #expect(try await self.addresses("EXAMPLE.test.", at: server).count == 3)
  }

  @Test("Targets of equal priority are chosen by weight")
  func weights() async throws {
    let server = try await DNSServer([
      "--srv-host=_blocktree._tcp.example.test,a.example.test,7001,10,1",
      "--srv-host=_blocktree._tcp.example.test,b.example.test,7002,10,60000",
      "--host-record=a.example.test,192.0.2.1", "--host-record=b.example.test,192.0.2.2",
    ])
    var random = SeededRandom()
    let resolver = try server.resolver()
    var firsts: [UInt16: Int] = [:]
    for _ in 0..<20 {
      let addresses = try await resolver.processAddresses(of: name("example.test"), using: &random)
      #expect(Set(addresses.map(\.port)) == [7001, 7002])
      firsts[addresses.first?.port ?? 0, default: 0] += 1
    }
    // Ten lookups in the other order have a probability of one in 10 ^ 42.
    #expect(firsts[7002, default: 0] > 10, "\(firsts)")
  }

  @Test("All IPv4 and IPv6 addresses of a target are returned, each once")
  func families() async throws {
    let server = try await DNSServer([
      "--srv-host=_blocktree._tcp.example.test,a.example.test,7001,10,0",
      "--srv-host=_blocktree._tcp.example.test,b.example.test,7001,20,0",
      "--host-record=a.example.test,192.0.2.1,2001:db8::1", "--host-record=a.example.test,192.0.2.2",
      // Another name of the same machine.
      "--host-record=b.example.test,192.0.2.1",
    ])
    let addresses = try await self.addresses("example.test", at: server)
    #expect(addresses.count == 3)
    #expect(Set(addresses) == ["192.0.2.1 7001", "192.0.2.2 7001", "2001:db8::1 7001"])
  }

  @Test("Without service records, the name's own addresses are returned")
  func withoutServices() async throws {
    let server = try await DNSServer([
      "--host-record=example.test,192.0.2.1", "--cname=alias.example.test,example.test",
    ])
    #expect(try await self.addresses("example.test", at: server) == ["192.0.2.1 7777"])
    #expect(try await self.addresses("alias.example.test", at: server) == ["192.0.2.1 7777"])
  }

  @Test("Targets without an address are skipped")
  func targetsWithoutAddress() async throws {
    let server = try await DNSServer([
      "--srv-host=_blocktree._tcp.example.test,gone.example.test,7001,10,0",
      "--srv-host=_blocktree._tcp.example.test,b.example.test,7002,20,0", "--host-record=b.example.test,192.0.2.2",
      "--srv-host=_blocktree._tcp.lost.example.test,gone.example.test,7001,10,0",
    ])
    #expect(try await self.addresses("example.test", at: server) == ["192.0.2.2 7002"])
    let lost = try name("lost.example.test")
    await #expect(throws: ResolverError.notFound(lost)) { try await self.addresses("lost.example.test", at: server) }
  }

  @Test("A name without records is reported as such")
  func nothing() async throws {
    let server = try await DNSServer([
      // These names have records, but no addresses.
      "--txt-record=text.example.test,hello", "--srv-host=_blocktree._tcp.none.example.test",
      "--host-record=none.example.test,192.0.2.1",
    ])
    for text in ["nowhere.example.test", "text.example.test"] {
      let name = try name(text)
      await #expect(throws: ResolverError.notFound(name)) { try await self.addresses(text, at: server) }
    }
    let none = try name("none.example.test")
    await #expect(throws: ResolverError.notOffered(none)) { try await self.addresses("none.example.test", at: server) }
    // This server refuses to answer for other domains.
    let error = await #expect(throws: ResolverError.self) { try await self.addresses("example.invalid", at: server) }
    guard case .failed = error else {
      Issue.record("\(String(describing: error))")
      return
    }
  }

  @Test("Answers too long for UDP are accepted up to the limits")
  func longAnswers() async throws {
    let services = (10..<90).map { "--srv-host=_blocktree._tcp.example.test,target-\($0).example.test,7777,\($0),0" }
    let targets = (10..<90).map { "--host-record=target-\($0).example.test,192.0.2.\($0)" }
    let many = (1...100).map { "--host-record=many.example.test,198.51.100.\($0)" }
    let server = try await DNSServer(services + targets + many)
    // The first sixteen addresses.
    #expect(try await self.addresses("example.test", at: server) == (10..<26).map { "192.0.2.\($0) 7777" })
    let addresses = try await self.addresses("many.example.test", at: server)
    #expect(addresses.count == Resolver.addressCountMax)
    #expect(addresses.allSatisfy { $0.hasPrefix("198.51.100.") })
  }

  @Test(
    "Addresses from the hosts file are used, even if no server answers",
    .enabled(if: HostsFile.name != nil, "/etc/hosts has no name but localhost."))
  func hosts() async throws {
    let host = try #require(HostsFile.name)
    let known = Set(HostsFile.addresses(of: host))
    let server = try await DNSServer(["--srv-host=_blocktree._tcp.example.test,\(host),7001,10,0"])
    let silent = try DatagramSocket()
    let cases: [(port: UInt16, name: String, found: UInt16)] = [
      (server.port, "example.test", 7001), (server.port, host, 7777), (silent.port, host, 7777),
    ]
    var random = SeededRandom()
    for (port, text, found) in cases {
      let timeout: Duration = port == silent.port ? .milliseconds(100) : .seconds(5)
      var configuration = try ResolverConfiguration.asking([port], attemptTimeout: timeout)
      configuration.readsHostsFile = true
      let addresses = try await Resolver(configuration).processAddresses(of: name(text), using: &random)
      #expect(Set(addresses.map(\.ipAddress)) == known, "\(text)")
      #expect(addresses.allSatisfy { $0.port == found }, "\(text)")
    }
  }

  @Test("If the first server does not answer, the next one is asked")
  func nextServer() async throws {
    let silent = try DatagramSocket()
    let server = try await DNSServer(["--host-record=example.test,192.0.2.1"])
    var configuration = try ResolverConfiguration.asking(
      [silent.port, server.port], attemptTimeout: .milliseconds(100))
    // On a busy machine, the second server can miss several attempts.
    configuration.attemptCount = 20
    var random = SeededRandom()
    let addresses = try await Resolver(configuration).processAddresses(of: name("example.test"), using: &random)
    #expect(addresses == [ResolvedAddress(host: "192.0.2.1", port: 7777)])
  }
}

@Suite("Lookups without a working server")
struct UnansweredTests {
  private func lookUp(_ configuration: ResolverConfiguration) async throws -> [ResolvedAddress] {
    var random = SeededRandom()
    return try await Resolver(configuration).processAddresses(of: name("example.test"), using: &random)
  }

  @Test("A lookup fails after each server had its attempts")
  func silence() async throws {
    let silent = try DatagramSocket()
    let configuration = try ResolverConfiguration.asking([silent.port], attemptTimeout: .milliseconds(20))
    let example = try name("example.test")
    await #expect(throws: ResolverError.noAnswer(example)) { try await self.lookUp(configuration) }
  }

  @Test("A lookup fails at its timeout")
  func timeout() async throws {
    let silent = try DatagramSocket()
    let configuration = try ResolverConfiguration.asking(
      [silent.port], attemptTimeout: .seconds(600), timeout: .milliseconds(50))
    let example = try name("example.test")
    await #expect(throws: ResolverError.noAnswer(example)) { try await self.lookUp(configuration) }
  }

  @Test("A lookup fails if no server is listening")
  func nobody() async throws {
    let port = try DatagramSocket().port
    // c-ares can miss the system's error for one datagram if it sends the next one on the same socket, and then waits.
    let configuration = try ResolverConfiguration.asking([port], attemptTimeout: .milliseconds(20))
    let error = await #expect(throws: ResolverError.self) { try await self.lookUp(configuration) }
    guard case .failed(_, let reason) = error else {
      Issue.record("\(String(describing: error))")
      return
    }
    #expect(!reason.isEmpty)
  }

  @Test("A cancelled lookup ends and makes room for others")
  func cancelled() async throws {
    let silent = try DatagramSocket()
    let configuration = try ResolverConfiguration.asking(
      [silent.port], attemptTimeout: .seconds(600), timeout: .seconds(600))
    let resolver = Resolver(configuration)
    // More rounds than concurrent lookups are allowed, so that a lookup that did not end would block the test.
    for _ in 0..<(2 * Resolver.lookupCountMax) {
      let isAsked = AsyncStream<Void>.makeStream()
      await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          isAsked.continuation.yield()
          var random = SeededRandom()
          _ = try await resolver.processAddresses(of: name("example.test"), using: &random)
        }
        for await _ in isAsked.stream { break }
        group.cancelAll()
        await #expect(throws: CancellationError.self) { try await group.next() }
      }
    }
  }

  @Test("Malformed answers do no harm")
  func nonsense() async throws {
    var random = SeededRandom()
    let server = try DatagramSocket()
    let seed = random.next()
    // A valid answer. The question is inserted before it.
    let record: [UInt8] =
      [0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, 21, 0, 10, 0, 5, 0x1b, 0x58]
      + [1, UInt8(ascii: "a"), 7] + "example".utf8 + [4] + "test".utf8 + [0]
    let thread = Thread {
      var random = SeededRandom(seed: seed)
      server.serve { query in
        if query == [0] { return nil }
        // Without the records after the question (EDNS).
        let end = (query.dropFirst(12).firstIndex(of: 0) ?? query.count - 5) + 5
        guard end <= query.count, end > 12 else { return [] }
        var answer = Array(query[..<end]) + record + record
        answer[2] = 0x81
        answer[3] = 0x80
        answer.replaceSubrange(4..<12, with: [0, 1, 0, 2, 0, 0, 0, 0])
        for _ in 0..<Int.random(in: 0...4, using: &random) {
          // Keep the id and the question intact: otherwise the answer would be ignored.
          let index = Int.random(in: 2..<answer.count, using: &random)
          if (12..<end).contains(index) { continue }
          answer[index] = UInt8.random(in: 0...255, using: &random)
        }
        if Bool.random(using: &random) { answer.removeLast(Int.random(in: 0..<answer.count, using: &random)) }
        return answer
      }
    }
    thread.start()
    var configuration = try ResolverConfiguration.asking([server.port], attemptTimeout: .milliseconds(5))
    configuration.attemptCount = 1
    let resolver = Resolver(configuration)
    for _ in 0..<300 {
      // The lookup may succeed or fail.
      let addresses = try? await resolver.processAddresses(of: name("example.test"), using: &random)
      #expect((addresses?.count ?? 0) <= Resolver.addressCountMax)
    }
    let end = try DatagramSocket()
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = inet_addr("127.0.0.1")
    address.sin_port = server.port.bigEndian
    withUnsafeBytes(of: &address) { bytes in
      guard let start = bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self) else { return }
      _ = sendto(end.descriptor, [0], 1, 0, start, socklen_t(bytes.count))
    }
  }

  @Test("A lookup is refused if too many are pending")
  func busy() async throws {
    let silent = try DatagramSocket()
    let configuration = try ResolverConfiguration.asking(
      [silent.port], attemptTimeout: .seconds(600), timeout: .seconds(600))
    let resolver = Resolver(configuration)
    await withThrowingTaskGroup(of: Void.self) { group in
      for _ in 0...Resolver.lookupCountMax {
        group.addTask {
          var random = SeededRandom()
          _ = try await resolver.processAddresses(of: name("example.test"), using: &random)
        }
      }
      await #expect(throws: ResolverError.busy) { try await group.next() }
      group.cancelAll()
      while true {
        do {
          guard try await group.next() != nil else { break }
        } catch {}
      }
    }
  }
}
