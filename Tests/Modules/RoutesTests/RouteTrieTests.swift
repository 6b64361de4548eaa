// SPDX-License-Identifier: Apache-2.0

import Routes
import TestDomains
import TestSupport
import Testing
import Trust

@Suite("The trie of routes")
struct RouteTrieTests {
  private let now = RouteTime.seconds(100)

  private func trie(_ scopes: [String], until seconds: Double = 130) -> TestTrie {
    let trie = TestTrie()
    for scope in scopes {
      trie.insert(
        route([scope == "/" ? "/p" : "\(scope)/p"], until: seconds), for: .filesystem, at: path(scope), now: now)
    }
    return trie
  }

  @Test("A lookup returns the longest prefix with its route")
  func longestPrefix() {
    let trie = self.trie(["/", "/a", "/a/b/c"])
    for (scope, expected) in [
      ("/", "/"), ("/x", "/"), ("/a", "/a"), ("/a/b", "/a"), ("/a/b/c", "/a/b/c"), ("/a/b/c/d/e", "/a/b/c"),
      ("/a/b/cd", "/a"), ("/ab", "/"), ("/a/x/b/c", "/a"),
    ] {
      let match = trie.lookup(.filesystem, at: path(scope), now: now)
      #expect(match?.scope == path(expected), "for \(scope)")
      #expect(match?.route.processes.first?.path.parent == path(expected))
    }
    #expect(trie.lookup(.sector, at: path("/a"), now: now) == nil)
  }

  @Test("All prefixes are returned, the longest first")
  func allPrefixes() {
    let trie = self.trie(["/", "/a", "/a/b/c"])
    trie.insert(.negative(until: .seconds(130)), for: .filesystem, at: path("/a/b"), now: now)
    let scopes = trie.all(.filesystem, towards: path("/a/b/c/d"), now: now).map(\.scope.description)
    #expect(scopes == ["/a/b/c", "/a", "/"])
  }

  @Test("An expired route is never returned")
  func expiry() {
    let trie = self.trie(["/a/b"], until: 130)
    trie.insert(route(["/a/p"], until: 125), for: .filesystem, at: path("/a"), now: now)
    let scope = path("/a/b/c")
    #expect(trie.lookup(.filesystem, at: scope, now: RouteTime(nanoseconds: 129_999_999_999))?.scope.depth == 2)
    #expect(trie.lookup(.filesystem, at: scope, now: .seconds(130)) == nil)
    #expect(trie.exact(.filesystem, at: path("/a/b"), now: .seconds(130)) == nil)
    #expect(trie.nearest(.filesystem, at: path("/a/b"), now: .seconds(130)) == nil)
    #expect(trie.list(count: 10, now: .seconds(130)).isEmpty)
    #expect(trie.all(.filesystem, towards: scope, now: .seconds(126)).map(\.scope.depth) == [2])
  }

  @Test("Lifetimes are limited, except those of permanent routes")
  func lifetimeLimit() {
    let trie = TestTrie(limits: RouteLimits(lifetimeMax: .seconds(60)))
    trie.insert(route(["/p"], until: 1e6), for: .sector, at: .root, now: now)
    trie.insert(Route(processes: [process("/q")], expiry: .never), for: .filesystem, at: .root, now: now)
    #expect(trie.exact(.sector, at: .root, now: .seconds(159))?.route.expiry == .seconds(160))
    #expect(trie.exact(.sector, at: .root, now: .seconds(160)) == nil)
    #expect(trie.exact(.filesystem, at: .root, now: .seconds(1e9)) != nil)
  }

  @Test("Negative routes are skipped in a search for a prefix, and returned for their exact scope")
  func negative() {
    let trie = self.trie(["/a"])
    trie.insert(.negative(until: .seconds(102)), for: .filesystem, at: path("/a/b"), now: now)
    #expect(trie.lookup(.filesystem, at: path("/a/b/c"), now: now)?.scope == path("/a"))
    #expect(trie.exact(.filesystem, at: path("/a/b"), now: now)?.route.isNegative == true)
    #expect(trie.exact(.filesystem, at: path("/a/b"), now: .seconds(102)) == nil)
  }

  @Test("The nearest process is known only if every directory on the way is known to have none")
  func nearest() {
    let trie = self.trie(["/a"])
    #expect(trie.nearest(.filesystem, at: path("/a"), now: now)?.scope == path("/a"))
    #expect(trie.nearest(.filesystem, at: path("/a/b/c"), now: now) == nil)
    trie.insert(.negative(until: .seconds(110)), for: .filesystem, at: path("/a/b/c"), now: now)
    #expect(trie.nearest(.filesystem, at: path("/a/b/c"), now: now) == nil)
    trie.insert(.negative(until: .seconds(105)), for: .filesystem, at: path("/a/b"), now: now)
    let match = trie.nearest(.filesystem, at: path("/a/b/c"), now: now)
    #expect(match?.scope == path("/a"))
    #expect(match?.route.expiry == .seconds(105))
    #expect(trie.nearest(.filesystem, at: path("/a/b/x"), now: now) == nil)
  }

  @Test("The absence of a nearest process is known only if it is known up to the root")
  func nearestNobody() {
    let trie = TestTrie()
    trie.insert(.negative(until: .seconds(110)), for: .relay, at: path("/a"), now: now)
    #expect(trie.nearest(.relay, at: path("/a"), now: now) == nil)
    trie.insert(.negative(until: .seconds(110)), for: .relay, at: .root, now: now)
    #expect(trie.nearest(.relay, at: path("/a"), now: now)?.route.isNegative == true)
  }

  @Test("A failed process is removed from all routes, and routes without processes are dropped")
  func dropProcess() {
    let trie = TestTrie()
    for scope in ["/a", "/a/b", "/a/c"] {
      trie.insert(route(["/a/p", "/a/q"], until: 130), for: .filesystem, at: path(scope), now: now)
    }
    trie.insert(route(["/a/p"], until: 130), for: .sector, at: path("/a/b"), now: now)
    trie.insert(route(["/x/p"], until: 130), for: .sector, at: path("/x"), now: now)
    trie.drop(process: path("/a/p"))
    #expect(trie.count == 4)
    #expect(trie.lookup(.sector, at: path("/a/b"), now: now) == nil)
    let left = trie.lookup(.filesystem, at: path("/a/b"), now: now)
    #expect(left?.route.processes.map(\.path) == [path("/a/q")])
    // Routes that are added again count.
    trie.insert(route(["/a/p"], until: 130), for: .sector, at: path("/a/b"), now: now)
    trie.insert(route(["/a/q", "/a/p"], until: 130), for: .filesystem, at: path("/a/c"), now: now)
    #expect(trie.lookup(.sector, at: path("/a/b"), now: now)?.route.processes.count == 1)
    #expect(trie.lookup(.filesystem, at: path("/a/c"), now: now)?.route.processes.count == 2)
    #expect(trie.lookup(.filesystem, at: path("/a/b"), now: now)?.route.processes.count == 1)
    #expect(trie.count == 5)
  }

  @Test("All routes of one scope can be removed, without effect on other scopes")
  func dropAll() {
    let trie = self.trie(["/a", "/a/b"])
    trie.insert(route(["/a/p"], until: 130), for: .sector, at: path("/a"), now: now)
    trie.insert(.negative(until: .seconds(110)), for: nil, at: path("/a"), now: now)
    for scope in ["/a", "/a/nothing", "/"] { trie.dropAll(at: path(scope)) }
    #expect(trie.list(count: 10, now: now).map(\.scope) == [path("/a/b")])
    trie.dropAll(at: path("/a/b"))
    #expect(trie.count == 0)
  }

  @Test("The scopes of all prefixes are listed, unless they have expired")
  func scopes() {
    let trie = self.trie(["/", "/a", "/a/b"])
    #expect(trie.scopes(.filesystem, towards: path("/a/b/c"), now: now).map(\.description) == ["/a/b", "/a", "/"])
    #expect(trie.scopes(.filesystem, towards: path("/x"), now: .seconds(130)).isEmpty)
  }

  @Test("A single scope and service can be removed")
  func drop() {
    let trie = self.trie(["/a", "/a/b"])
    trie.insert(route(["/a/p"], until: 130), for: .sector, at: path("/a"), now: now)
    trie.drop(.filesystem, at: path("/a"))
    trie.drop(.filesystem, at: path("/a/nothing"))
    #expect(trie.lookup(.filesystem, at: path("/a"), now: now) == nil)
    #expect(trie.lookup(.sector, at: path("/a"), now: now) != nil)
    #expect(trie.lookup(.filesystem, at: path("/a/b"), now: now) != nil)
    #expect(trie.count == 2)
  }

  @Test("All routes are listed by scope")
  func list() {
    let trie = self.trie(["/b", "/a/c", "/a"])
    trie.insert(.negative(until: .seconds(110)), for: nil, at: path("/a"), now: now)
    let list = trie.list(count: 10, now: now)
    #expect(list.map(\.scope.description) == ["/a", "/a", "/a/c", "/b"])
    #expect(list.first?.service == nil)
    #expect(trie.list(count: 2, now: now) == Array(list.prefix(2)))
  }

  @Test("Names are compared by bytes")
  func names() {
    let trie = TestTrie()
    // These names are one text to Swift, but two different names here.
    let (composed, decomposed) = (path("/caf\u{e9}"), path("/cafe\u{301}"))
    trie.insert(route(["/x"], until: 130), for: .sector, at: composed, now: now)
    #expect(trie.exact(.sector, at: decomposed, now: now) == nil)
    #expect(trie.exact(.sector, at: composed, now: now) != nil)
  }
}

@Suite("The memory of a trie of routes")
struct RouteMemoryTests {
  private let now = RouteTime.seconds(100)

  @Test("The memory limit is respected for any contents", arguments: Seeds.first(1))
  func bound(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    let limits = RouteLimits(byteCountMax: 200_000, lifetimeMax: .seconds(60))
    let trie = TestTrie(limits: limits)
    for number in 0..<20_000 {
      // First short names and shared processes, then long names, then large sets of processes.
      let long = String(repeating: "n", count: 100)
      let (scope, processes) =
        switch number / 5_000 {
        case 0: ("/a/\(number)", 2)
        case 1: ("/\(number)\(long)/\(number)\(long)/x", 2)
        case 2: ("/b/\(number)", 12)
        default: ("/c/\(Int.random(in: 0..<3_000, using: &random))/\(number % 7)", 1)
        }
      let set = (0..<processes).map { process("/p\($0)-\(number / 5_000 == 2 ? number : 0)") }
      let lifetime = Double.random(in: 1...60, using: &random)
      let now = RouteTime.seconds(100 + Double(number) / 1_000)
      let isKept = trie.insert(
        Route(processes: set, expiry: now + .seconds(lifetime)), for: .sector, at: path(scope), now: now)
      #expect(isKept, Seeds.again(seed))
      #expect(trie.byteCount <= limits.byteCountMax, Seeds.again(seed))
      #expect(trie.exact(.sector, at: path(scope), now: now) != nil, "what was just put in is there")
    }
    // The earlier contents leave no permanent loss of space.
    #expect(trie.count > 150 && trie.count < 1_000, Seeds.again(seed))
  }

  @Test("Expired routes are dropped first")
  func expiredFirst() {
    let trie = TestTrie(limits: RouteLimits(byteCountMax: 100_000))
    var count = 0
    while trie.byteCount < 95_000 {
      // The routes that expire are the most recently used ones.
      trie.insert(route(["/p"], until: count < 40 ? 1e4 : 100.2), for: .sector, at: path("/\(count)"), now: now)
      count += 1
    }
    #expect(count > 100 && trie.count == count)
    // This is too early for the periodic removal of expired routes.
    let later = RouteTime.seconds(100.5)
    for more in 0..<40 { trie.insert(route(["/p"], until: 1e4), for: .sector, at: path("/new-\(more)"), now: later) }
    #expect(trie.count == 80 && trie.list(count: .max, now: later).count == 80)
  }

  @Test("Routes are dropped in the order of their last use, and listing their scopes is not a use")
  func evictionOrder() {
    let trie = TestTrie(limits: RouteLimits(byteCountMax: 100_000))
    let scopes = (1_000..<2_000).map { path("/\($0)") }
    for scope in scopes {
      trie.insert(route(["/p"], until: 500), for: .sector, at: scope, now: now)
      _ = trie.scopes(.sector, towards: scopes[0], now: now)
    }
    #expect(trie.count > 100 && trie.count < 200)
    #expect(trie.list(count: .max, now: now).map(\.scope) == Array(scopes.suffix(trie.count)))
  }

  @Test("The deepest path is stored, found and removed, or refused if its directories exceed the limit")
  func deepPath() {
    let deep = path(String(repeating: "/a", count: TreePath.byteCountMax / 2))
    let trie = TestTrie()
    #expect(trie.insert(route(["/p"], until: 130), for: .sector, at: deep, now: now))
    #expect(trie.lookup(.sector, at: deep, now: now)?.scope == deep)
    trie.dropAll(at: deep)
    #expect(trie.count == 0 && trie.byteCount == 0)

    let small = TestTrie(limits: RouteLimits(byteCountMax: 100_000))
    small.insert(route(["/p"], until: 130), for: .sector, at: path("/a"), now: now)
    #expect(!small.insert(route(["/p"], until: 130), for: .sector, at: deep, now: now))
    #expect(small.lookup(.sector, at: deep, now: now)?.scope == path("/a"))
  }

  @Test("Used routes are kept, and unused ones are dropped")
  func usedStays() {
    let trie = TestTrie(limits: RouteLimits(byteCountMax: 100_000))
    let hot = (0..<20).map { path("/hot/\($0)") }
    for scope in hot { trie.insert(route(["/p"], until: 500), for: .sector, at: scope, now: now) }
    for number in 0..<5_000 {
      trie.insert(route(["/p"], until: 500), for: .sector, at: path("/cold/\(number)"), now: now)
      if number.isMultiple(of: 50) {
        for scope in hot { _ = trie.lookup(.sector, at: scope, now: now) }
      }
    }
    #expect(trie.count < 1_000)
    for scope in hot { #expect(trie.exact(.sector, at: scope, now: now) != nil, "\(scope)") }
  }

  @Test("The memory of expired routes is reused without requests for them")
  func steady() {
    let trie = TestTrie(limits: RouteLimits(byteCountMax: 1 << 24, lifetimeMax: .seconds(30)))
    var byteCount = 0
    for number in 0..<20_000 {
      // A thousand routes per second, each valid for two seconds.
      let now = RouteTime.seconds(100 + Double(number) / 1_000)
      trie.insert(
        Route(processes: [process("/p")], expiry: now + .seconds(2)), for: .sector, at: path("/d/\(number)"), now: now)
      if number < 5_000 { byteCount = max(byteCount, trie.byteCount) }
    }
    #expect(trie.count < 4_500)
    #expect(trie.byteCount <= byteCount * 3 / 2)
    #expect(trie.list(count: .max, now: .seconds(119.9995)).count == 2_000)
  }

  @Test("A route that is too large is refused, and the others stay")
  func tooLarge() {
    let trie = TestTrie(limits: RouteLimits(byteCountMax: 64_000))
    trie.insert(route(["/p"], until: 130), for: .sector, at: path("/a"), now: now)
    let many = (0..<256).map { "/a/process-with-a-name-\($0)" }
    #expect(!trie.insert(route(many, until: 130), for: .sector, at: path("/b"), now: now))
    #expect(trie.exact(.sector, at: path("/a"), now: now) != nil)
  }

  @Test("Long pauses and distant times do no harm")
  func silence() {
    let trie = TestTrie(limits: RouteLimits(lifetimeMax: .seconds(30)))
    var seconds = 0.0
    for round in 0..<200 {
      seconds += round.isMultiple(of: 3) ? 1e5 : 17.3
      let now = RouteTime.seconds(seconds)
      for number in 0..<20 {
        trie.insert(
          Route(processes: [process("/p")], expiry: now + .seconds(Double(number + 1))), for: .sector,
          at: path("/\(round)/\(number)"), now: now)
      }
      for number in 0..<20 {
        #expect(trie.exact(.sector, at: path("/\(round)/\(number)"), now: now) != nil)
      }
    }
    trie.removeExpired(now: .seconds(seconds + 100))
    #expect(trie.count == 0 && trie.byteCount == 0)
  }
}
