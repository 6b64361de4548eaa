// SPDX-License-Identifier: Apache-2.0

import Discovery
import Filesystem
import Foundation
import GRPCCore
import GRPCProtobuf
import Inodes
import Routes
import Sectors
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@Suite("Refused lookups")
struct SecrecyTests {
  /// Files in a closed directory, each paired with a name that does not exist.
  private static let pairs: [(there: String, missing: String)] = [
    ("/closed/file", "/closed/none"),
    ("/closed/inner", "/closed/outer"),
    ("/closed/inner/deep", "/closed/inner/none"),
    ("/closed/inner/deep/more", "/closed/none/deep/more"),
    ("/closed/inner/p3", "/closed/inner/p4"),
    ("/open/secret", "/open/secret/none"),
  ]

  private func fill(_ tree: TwoClusters) async throws {
    try await tree.makeDirectory("/open")
    try await tree.put("/open/secret", mode: 0o600)
    try await tree.makeDirectory("/closed")
    try await tree.put("/closed/file")
    try await tree.makeDirectory("/closed/inner")
    try await tree.makeDirectory("/closed/inner/deep")
    try await tree.add(.process, "/closed/inner/p3", [.relay])
    try await tree.makeDirectory("/closed/inner/deep/more")
    try await tree.close("/closed")
    try await tree.add(.user, "/ann")
    try await tree.add(.process, "/open/p1", [.relay])
  }

  /// Everything that a caller sees of an error: code, message and the encoded details.
  private func refusal(
    _ tree: TwoClusters, _ kind: FindKind, _ scope: String, _ caller: Caller
  ) async throws -> [String] {
    try await self.refusal(
      tree.root, FindQuery(kind: kind, service: .relay, scope: path(scope)), caller)
  }

  private func refusal(_ side: TwoClusters.Side, _ query: FindQuery, _ caller: Caller) async throws -> [String] {
    do {
      let answer = try await side.answers.find(query, by: caller)
      Issue.record("\(query) was answered: \(answer)")
      return []
    } catch {
      let seen = RPCError(error)
      return ["\(seen.code)", seen.message] + seen.metadata.map { "\($0.key)=\($0.value)" }.sorted()
    }
  }

  @Test("Existing and missing names give identical errors and cause the same reads")
  func words() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let callers: [Caller] = [.anonymous, try tree.caller("/ann"), try tree.caller("/open/p1")]
      var seen: Set<[String]> = []
      for (there, missing) in Self.pairs where there.hasPrefix("/closed") {
        for caller in callers {
          for kind in [FindKind.contained, .nearest] {
            seen.insert(try await self.refusal(tree, kind, there, caller))
            seen.insert(try await self.refusal(tree, kind, missing, caller))
          }
          let judged = try await tree.root.filesystem.discovery.mayQueryProcesses(path(there), by: caller.identity)
          let other = try await tree.root.filesystem.discovery.mayQueryProcesses(path(missing), by: caller.identity)
          #expect(judged == other, "\(there) and \(missing) for \(caller.identity)")
          #expect(judged.recordReadCount > 0)
        }
      }
      // All refusals are equal.
      #expect(seen.count == 1)
      #expect(seen.first?.contains("permissionDenied") == true)
    }
  }

  @Test("The number of reads depends only on the scope's depth if the caller may own something there")
  func lookUps() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let ann = CallerIdentity.principal(path("/ann"))
      for (there, missing) in Self.pairs {
        for scope in [there, missing] {
          let path = path(scope)
          let judged = try await tree.root.filesystem.discovery.mayQueryProcesses(path, by: ann)
          #expect(judged.recordReadCount == path.depth + 1, "\(scope)")
        }
      }
      // An anonymous caller can never have access behind a closed directory, so nothing is read there.
      let closed = try await tree.root.filesystem.discovery.mayQueryProcesses(
        path("/closed/inner/deep"), by: .anonymous)
      #expect(!closed.isPermitted && closed.recordReadCount == 2)
    }
  }

  @Test(
    "A delegated directory's process also reads the same amount, and answers equally without the cluster above")
  func site() async throws {
    try await TwoClusters.with { tree in
      try await tree.makeDirectory("/site/closed", mode: 0o700)
      try await tree.makeDirectory("/site/closed/deep")
      try await tree.add(.user, "/ann")
      let identity = CallerIdentity.principal(path("/ann"))
      let ann = try tree.caller("/ann")
      guard let credential = ann.credential else { return }
      tree.site.group.remotePrincipals.confirm(
        .init(path: credential.path, keyID: credential.keyID, kind: .user, services: []), for: .seconds(3_600))
      try await tree.close("/site", mode: 0o711)
      for isReachable in [true, false] {
        if !isReachable { tree.siteVolumes.remove(.root) }
        var refusals: Set<[String]> = []
        var askedCount = Int.max
        // Information about the directories above is cached for two seconds. On a busy machine it sometimes expires.
        for _ in 0..<20 where askedCount > 0 {
          if isReachable {
            try await tree.site.filesystem.core.refreshAncestors()
            _ = try await tree.site.filesystem.discovery.mayQueryProcesses(path("/site/closed"), by: identity)
          }
          let before = tree.siteVolumes.count
          for scope in [
            "/site/closed", "/site/nothing", "/site/closed/deep", "/site/nothing/deep", "/site/closed/none",
          ] {
            let path = path(scope)
            let judged = try await tree.site.filesystem.discovery.mayQueryProcesses(path, by: identity)
            #expect(!judged.isPermitted)
            #expect(judged.recordReadCount == path.depth, "\(scope)")
            refusals.insert(
              try await self.refusal(tree.site, FindQuery(kind: .nearest, service: .relay, scope: path), ann))
          }
          askedCount = tree.siteVolumes.count - before
        }
        #expect(refusals.count == 1)
        // The other cluster was not asked.
        #expect(askedCount == 0)
      }
    }
  }

  /// The main test counts reads, see above. This one measures time: the medians of the two cases must differ by less
  /// than the trials of one case do. (The value is the difference of the medians divided by the interquartile range of
  /// all trials.)
  @Test("Existing and missing names take the same time")
  func time() async throws {
    try await TwoClusters.with { tree in
      try await self.fill(tree)
      let ann = try tree.caller("/ann")
      let scopes = ["/closed/inner/deep", "/closed/inner/none"].map {
        FindQuery(kind: .nearest, service: .relay, scope: path($0))
      }
      // Without the delay that is added to refusals.
      let answers = DiscoveryResponder(
        cluster: MemberCluster(tree.root.group), filesystem: tree.root.filesystem, routes: tree.root.routes,
        refusalStep: .zero)
      func trial(_ query: FindQuery) async throws -> Double {
        let start = ContinuousClock.now
        await #expect(throws: DiscoveryError.permissionDenied) { try await answers.find(query, by: ann) }
        return (ContinuousClock.now - start) / .microseconds(1)
      }
      // The first reads fill the caches.
      for _ in 0..<50 { for query in scopes { _ = try await trial(query) } }
      var times: [[Double]] = [[], []]
      for round in 0..<1_500 {
        // Alternate the order.
        for index in round.isMultiple(of: 2) ? [0, 1] : [1, 0] {
          times[index].append(try await trial(scopes[index]))
        }
      }
      let medians = times.map { self.quantile(0.5, of: $0) }
      let all = times.flatMap { $0 }
      let spread = self.quantile(0.75, of: all) - self.quantile(0.25, of: all)
      #expect(abs(medians[0] - medians[1]) < max(spread, 0.25 * medians[1]), "medians \(medians), spread \(spread)")
    }
  }

  private func quantile(_ part: Double, of values: [Double]) -> Double {
    let sorted = values.sorted()
    return sorted[min(sorted.count - 1, Int(part * Double(sorted.count)))]
  }
}
