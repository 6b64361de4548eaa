// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// The contents of a profile's `trust.json`, which the Swift, Python and Go clients share.
package struct TrustFile: Sendable {
  package static let name: String = "trust.json"
  package static let byteCountMax: Int = 8 << 20

  package var trust: NodeTrust
  package var log: NewsLog = NewsLog()

  private struct Stored: Codable {
    struct Node: Codable {
      var credential: Data
      var generation: UInt64
      var warrant: Data
    }

    struct Time: Codable {
      var path: String
      var time: UInt64
    }

    var statements: [Data]?
    var warrants: [Data]?
    var nodes: [Node]?
    var answers: [Time]?
    var redirects: [Time]?
    var checks: [Time]?

    var news: NodeTrust.News {
      NodeTrust.News(
        statements: (self.statements ?? []).map { [UInt8]($0) }, warrants: (self.warrants ?? []).map { [UInt8]($0) })
    }
  }

  private static func decoded(_ bytes: [UInt8]) -> Stored? {
    guard bytes.count <= Self.byteCountMax else { return nil }
    return try? JSONDecoder().decode(Stored.self, from: Data(bytes))
  }

  /// The unverified statements and warrants in a file. A missing or damaged file counts as empty.
  package static func news(in bytes: [UInt8]) -> NodeTrust.News { Self.decoded(bytes)?.news ?? NodeTrust.News() }

  /// Reads whatever verifies. A missing or damaged file counts as empty.
  ///
  /// - Parameter warrants: those of `lives.json`. Statements that were saved with other warrants are given up.
  package init(bytes: [UInt8], root: RootCertificate, warrants: [RecoveryWarrant]) {
    self.trust = NodeTrust(root: root, warrants: warrants)
    guard let stored = Self.decoded(bytes) else { return }
    self.trust.learn(stored.news, adoptsWarrants: false)
    for entry in (stored.nodes ?? []).suffix(NodeTrust.nodeCountMax) {
      guard let warrant = Digest32(bytes: entry.warrant),
        let node = try? ProvenNode(
          credential: [UInt8](entry.credential), generation: entry.generation, warrant: warrant, root: root)
      else { continue }
      self.trust.learn(node)
    }
    for (path, time) in Self.parsed(stored.answers) { self.log.noteAnswer(of: path, at: time) }
    for (path, time) in Self.parsed(stored.redirects) { self.log.noteRedirect(to: path, at: time) }
    for (path, time) in Self.parsed(stored.checks) { self.log.noteCheck(of: path, at: time) }
  }

  /// Adds what a client has learned. Statements are added only if their warrants are those of this file.
  package mutating func merge(_ trust: NodeTrust, _ log: NewsLog, at now: UInt64) {
    self.trust.learn(trust.news, adoptsWarrants: false)
    for node in trust.nodes { self.trust.learn(node) }
    self.log.merge(log, at: now)
  }

  package func encoded() throws(TrustError) -> [UInt8] {
    func times(_ pairs: [(TreePath, UInt64)]) -> [Stored.Time] {
      pairs.sorted { $0.0 < $1.0 }.map { Stored.Time(path: $0.0.description, time: $0.1) }
    }
    let news: NodeTrust.News = self.trust.news
    var stored: Stored = Stored()
    stored.statements = news.statements.map { Data($0) }
    stored.warrants = news.warrants.map { Data($0) }
    stored.nodes = self.trust.nodes.map {
      Stored.Node(credential: Data($0.file.bytes), generation: $0.generation, warrant: Data($0.warrant.bytes))
    }
    stored.answers = times(self.log.answers.filter { $0.key.node != $0.key.directory }.map { ($0.key.node, $0.value) })
    stored.redirects = times(
      self.log.answers.filter { $0.key.node == $0.key.directory }.map { ($0.key.node, $0.value) })
    stored.checks = times(self.log.checks.map { ($0.key, $0.value) })
    let encoder: JSONEncoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    guard let data = try? encoder.encode(stored) else { throw .malformed }
    guard data.count <= Self.byteCountMax else { throw .tooLong }
    return [UInt8](data)
  }

  private static func parsed(_ times: [Stored.Time]?) -> [(TreePath, UInt64)] {
    (times ?? []).prefix(NewsLog.countMax).compactMap { entry in
      (try? TreePath(parsing: entry.path)).map { ($0, entry.time) }
    }
  }
}
