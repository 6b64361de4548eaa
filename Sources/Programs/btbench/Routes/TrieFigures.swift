// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Routes
internal import Trust

/// The cost of a trie with many scopes.
struct TrieFigures: Encodable, Sendable {
  let scopeCount: Int
  /// The growth of this process's resident memory; nil if the system does not report it.
  let residentBytesPerEntry: Double?
  /// According to the trie's own count.
  let countedBytesPerEntry: Double
  let insertMicroseconds: Double
  /// The median time of a lookup of an existing scope.
  let exactMicroseconds: Double
  /// The median time of a lookup of a path two names below an existing scope.
  let prefixMicroseconds: Double
  /// The median time of a lookup of a path without a scope.
  let missMicroseconds: Double
  /// The time to remove a process that is in all routes of one site.
  let dropMicroseconds: Double

  var table: String {
    let resident =
      self.residentBytesPerEntry.map { [["resident memory", Self.text($0), "bytes an entry"]] } ?? []
    let rows =
      [["trie of \(self.scopeCount) scopes", "", "unit"]] + resident + [
        ["memory, by its own count", Self.text(self.countedBytesPerEntry), "bytes an entry"],
        ["insert", Self.text(self.insertMicroseconds), "µs"],
        ["lookup, the scope itself", Self.text(self.exactMicroseconds), "µs"],
        ["lookup, two names below", Self.text(self.prefixMicroseconds), "µs"],
        ["lookup, nothing there", Self.text(self.missMicroseconds), "µs"],
        ["drop a process", Self.text(self.dropMicroseconds), "µs"],
      ]
    return TextTable(rows: rows, numberColumns: [1]).lines.joined(separator: "\n")
  }

  /// Fills a trie with scopes such as `/site-12/users/user-7/projects/p3`, each with the three processes of its site.
  /// Looks them up in random order, so that caches do not help.
  static func measure(scopeCount: Int, runCount: Int) -> TrieFigures {
    let now = RouteTime(nanoseconds: 0)
    let siteCount = max(1, scopeCount / 10_000)
    let routes = (0..<siteCount).map { site in
      Route(processes: (1...3).compactMap { Self.process(site, $0) }, expiry: now + .seconds(300))
    }
    var order = Array(0..<scopeCount)
    var random = SeededRandom(seed: 1)
    order.shuffle(using: &random)
    let sample = order.prefix(100_000)
    let exact = sample.compactMap { Self.scope($0, of: siteCount, suffix: "") }
    let below = sample.compactMap { Self.scope($0, of: siteCount, suffix: "/src/main.swift") }
    let nowhere = sample.compactMap { try? TreePath(parsing: "/elsewhere-\($0)/users") }

    let before = ProcessMemory.residentByteCount
    var trie = RouteTrie(limits: RouteLimits(byteCountMax: 4 << 30), seed: 7)
    let clock = ContinuousClock()
    var insertion = Duration.zero
    for number in order {
      guard let scope = Self.scope(number, of: siteCount, suffix: "") else { continue }
      let begin = clock.now
      trie.insert(routes[number % siteCount], for: .filesystem, at: scope, now: now)
      insertion += clock.now - begin
    }
    let after = ProcessMemory.residentByteCount
    let count = Double(trie.count)
    let counted = Double(trie.byteCount) / count

    func lookupMicroseconds(_ scopes: [TreePath]) -> Double {
      let times = (0..<runCount).map { _ in
        let begin = clock.now
        for scope in scopes { _ = trie.longestPrefixMatch(.filesystem, at: scope, now: now) }
        return (clock.now - begin) / .microseconds(1) / Double(max(1, scopes.count))
      }
      return times.sorted()[times.count / 2]
    }
    let (exactTime, prefixTime, missTime) = (
      lookupMicroseconds(exact), lookupMicroseconds(below), lookupMicroseconds(nowhere)
    )
    let begin = clock.now
    if let process = routes[0].processes.first { trie.removeFromRoutes(process: process.path) }
    let drop = (clock.now - begin) / .microseconds(1)
    return TrieFigures(
      scopeCount: trie.count,
      residentBytesPerEntry: before.flatMap { before in after.map { Double($0 - before) / count } },
      countedBytesPerEntry: counted, insertMicroseconds: insertion / .microseconds(1) / count,
      exactMicroseconds: exactTime, prefixMicroseconds: prefixTime, missMicroseconds: missTime,
      dropMicroseconds: drop)
  }

  private static func scope(_ number: Int, of siteCount: Int, suffix: String) -> TreePath? {
    // Each site has 10,000 scopes: 500 users with twenty projects each.
    let (rest, site) = number.quotientAndRemainder(dividingBy: siteCount)
    let (user, project) = rest.quotientAndRemainder(dividingBy: 20)
    return try? TreePath(parsing: "/site-\(site)/users/user-\(user)/projects/p\(project)\(suffix)")
  }

  private static func process(_ site: Int, _ number: Int) -> KnownProcess? {
    guard let path = try? TreePath(parsing: "/site-\(site)/node-\(number)"),
      let address = try? NetworkAddress(host: "node-\(number).site-\(site).example.org", port: 7777)
    else { return nil }
    return KnownProcess(path: path, services: [.sector, .filesystem], addresses: [address])
  }

  private static func text(_ value: Double) -> String { String(format: value < 10 ? "%.2f" : "%.0f", value) }
}

/// SplitMix64, for the same order in each run.
private struct SeededRandom: RandomNumberGenerator {
  private var state: UInt64

  init(seed: UInt64) {
    self.state = seed
  }

  mutating func next() -> UInt64 {
    self.state &+= 0x9e37_79b9_7f4a_7c15
    var z = self.state
    z = (z ^ (z >> 30)) &* 0xbf58_476d_1ce4_e5b9
    z = (z ^ (z >> 27)) &* 0x94d0_49bb_1331_11eb
    return z ^ (z >> 31)
  }
}
