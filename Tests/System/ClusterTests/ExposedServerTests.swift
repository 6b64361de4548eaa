// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import Glibc
import TestSupport
import Testing

/// Tests `btrpc expose` and `connect` between programs that use none of our code. All checks share one domain.
@Suite(
  "A stock gRPC server behind a router", .needsMake, .needs("network-namespaces", "python", "grpc-go", "grpcurl"),
  .timeLimit(.minutes(15)), .timed)
struct ExposedServerTests {
  @Test("all kinds of calls pass, restarts lose none of 10,000, and kills repeat none and fail only running ones")
  func calls() async throws {
    try await Shop.with { shop in
      // The port is free, because the server has its own network namespace.
      let first = try await shop.host(at: "127.0.0.1:5051")
      for member in shop.members {
        try await shop.waitForService(at: member)
        #expect(try await shop.run("kinds", Shop.ann, at: member) == "OK")
      }
      try await self.checkRefusals(shop, first)
      try await self.checkTools(shop)
      try await shop.cluster.hide(shop.members, from: Shop.callerPlace)
      try await self.checkForward(shop)
      try await self.checkConnect(shop)
      try await self.checkAbandonedCalls(shop, first)
      try await self.checkLongStream(shop, first)
      let second = try await self.checkKilledServer(shop, first)
      try await self.checkKilledLeader(shop, second)

      let handled = first.names("handled") + second.names("handled")
      #expect(handled.count == Set(handled).count)
      second.exposer.signal(SIGTERM)
      #expect(try await second.exposer.end().status == 0)
      try await eventually("the service is gone") {
        try await shop.run("order", "late", at: shop.members[0]) == "Unavailable NOT_EXPOSED"
      }

      var restarts = try await ShopRestarts(shop)
      try await restarts.checkOrderlyRestarts()
      try await restarts.checkKilledMember()
    }
  }

  private func checkRefusals(_ shop: Shop, _ host: Shop.Host) async throws {
    let refusal = try await shop.run("order", "refused", at: shop.members[0], as: Shop.bob)
    #expect(refusal == "PermissionDenied PERMISSION_DENIED")
    let redirect = try await shop.run("order", "refused", at: 0)
    let targets = try shop.members.map { "\(shop.cluster.path(of: $0))=\(try shop.address(of: $0))" }
    #expect(redirect.contains(" REDIRECTED ") && targets.contains { redirect.contains($0) }, "\(redirect)")
    #expect(!host.names("handled").contains("refused"))
  }

  /// Both tools learn the types by reflection.
  private func checkTools(_ shop: Shop) async throws {
    let (profile, member, request) = (shop.profile(of: Shop.ann), shop.members[1], #"{"id": 7}"#)
    let grpcurl = try await Program.succeed(
      Installed.grpcurl,
      [
        "-cacert", "\(profile)/root.pem", "-cert", "\(profile)/credential.pem", "-key", "\(profile)/key.pem",
        "-servername", shop.tlsName(of: member), "-H", "blocktree-scope: /site", "-H", "blocktree-service: stock",
        "-d", request, shop.address(of: member), "shop.Stock/Get",
      ])
    let btrpc = try await Program.succeed(
      "btrpc", ["--profile", profile, "rpc"] + Shop.service + ["shop.Stock/Get", request])
    for end in [grpcurl, btrpc] { #expect(end.output.filter { !$0.isWhitespace } == #"{"id":7,"name":"bolt"}"#) }
  }

  /// The owner forwards to a process that cannot be dialled. The server must still see the client's own path.
  private func checkForward(_ shop: Shop) async throws {
    let end = try await shop.cluster.startBtrpc(
      at: Shop.callerPlace, "forward", shop.cluster.path(of: shop.members[2]), "--", "sh", "-c",
      #""$0" $BLOCKTREE_FORWARD_ADDRESS $BLOCKTREE_FORWARD_TLS_NAME "$@""#, Shop.client, shop.profile(of: Shop.ann),
      "kinds", Shop.ann
    ).end()
    #expect(end.status == 0 && end.output == "OK\n", "\(end)")
  }

  /// The profile names only the root's process, and the processes of the scope cannot be dialled.
  private func checkConnect(_ shop: Shop) async throws {
    let entrance = try await shop.connect(at: Shop.callerPlace)
    let end = try await entrance.start("kinds", Shop.ann).end()
    #expect(end.status == 0 && end.output == "OK\n", "\(end)")
    entrance.program.signal(SIGTERM)
    #expect(try await entrance.program.end().status == 0)
  }

  /// The server must see each call end while its client stays connected.
  private func checkAbandonedCalls(_ shop: Shop, _ host: Shop.Host) async throws {
    let cancelling = try shop.start("cancel", "cancelled", at: shop.members[0])
    defer { cancelling.killAll() }
    try await host.wait(until: "handled", "cancelled")
    try await eventually("a call reaches the server before its deadline") {
      let name = UUID().uuidString
      let client = try shop.start("deadline", name, at: shop.members[0])
      defer { client.killAll() }
      #expect(try await client.line()?.hasPrefix("DeadlineExceeded") == true)
      guard host.names("handled").contains(name) else { return false }
      try await host.wait(until: "ended", name)
      return true
    }
    #expect(!host.names("ended").contains("cancelled"))
    cancelling.signal(SIGUSR1)
    #expect(try await cancelling.line() == "Canceled")
    try await host.wait(until: "ended", "cancelled")
  }

  private func checkLongStream(_ shop: Shop, _ host: Shop.Host) async throws {
    let ids = [try #require(shop.cluster.pid(of: shop.members[0])), host.exposer.id]
    let before = try ids.map { try self.mebibytes("VmRSS", of: $0) }
    #expect(try await shop.run("bulk", "", at: shop.members[0]) == "OK")
    let growths = try zip(ids, before).map { try self.mebibytes("VmHWM", of: $0) - $1 }
    #expect(growths.allSatisfy { $0 < 32 }, "the node and btrpc expose grew by \(growths) MiB")
  }

  private func mebibytes(_ field: String, of id: Int32) throws -> Int {
    let words = try String(contentsOfFile: "/proc/\(id)/status", encoding: .utf8).split(whereSeparator: \.isWhitespace)
    return try #require(words.drop { $0 != "\(field):" }.dropFirst().first.flatMap { Int($0) }) / 1_024
  }

  /// - Returns: the host that has taken over. Its server listens at a Unix socket.
  private func checkKilledServer(_ shop: Shop, _ first: Shop.Host) async throws -> Shop.Host {
    let held = try shop.start("hold", "at-killed-server", at: shop.members[0])
    try await first.wait(until: "handled", "at-killed-server")
    let second = try await shop.host(at: "unix:\(shop.scratch.path)/stock.sock")
    let load = try shop.start("orders", "a", at: shop.members[1])
    for host in [first, second] { try await host.waitForOrders() }
    first.server.signal(SIGKILL)
    #expect(try await held.end().lines == ["Unavailable EXPOSED_CALL_BROKEN"])
    try await second.waitForOrders()
    let outcomes = try await self.outcomes(of: load, hosts: [first, second])
    #expect(outcomes.isSubset(of: ["OK", "Unavailable EXPOSED_CALL_BROKEN", "Unavailable NOT_EXPOSED"]))
    for member in shop.members {
      try await shop.waitForService(at: member)
      #expect(try await shop.run("kinds", Shop.ann, at: member) == "OK")
    }
    return second
  }

  /// Only the calls at the leader may fail.
  private func checkKilledLeader(_ shop: Shop, _ host: Shop.Host) async throws {
    let leader = try await shop.cluster.leader(of: "/site")
    let held = try shop.start("hold", "at-killed-leader", at: leader)
    try await host.wait(until: "handled", "at-killed-leader")
    let load = try shop.start("orders-within-stream", "b", at: try #require(shop.members.first { $0 != leader }))
    try await host.waitForOrders()
    await shop.cluster.kill(leader)
    #expect(try await held.end().lines == ["Unavailable"])
    try await host.wait(until: "ended", "at-killed-leader")
    let successor = try await shop.cluster.leader(of: "/site")
    #expect(try await shop.run("kinds", Shop.ann, at: successor) == "OK")
    try await host.waitForOrders()
    #expect(try await self.outcomes(of: load, hosts: [host]) == ["OK"])
    try await shop.cluster.start(leader)
    try await shop.waitForService(at: leader)
  }

  /// Ends a load, and expects each outcome to agree with the servers' records.
  private func outcomes(of load: Program, hosts: [Shop.Host]) async throws -> Set<String> {
    load.signal(SIGUSR1)
    let end = try await load.end()
    #expect(end.status == 0, "\(end.errors)")
    let handled = Set(hosts.flatMap { $0.names("handled") })
    var outcomes: Set<String> = []
    for line in end.lines.dropLast() {
      let name = String(line.prefix { $0 != " " })
      let outcome = String(line.dropFirst(name.count + 1))
      #expect(outcome.hasSuffix("EXPOSED_CALL_BROKEN") || handled.contains(name) == (outcome == "OK"), "\(line)")
      outcomes.insert(outcome)
    }
    return outcomes
  }
}
