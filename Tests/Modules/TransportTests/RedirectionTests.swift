// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import GRPCProtobuf
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Transport

@Suite("Redirects")
struct RedirectionTests {
  private let good = [
    "directory": "/site-b", "lifetime_ms": "2500",
    "processes": "/site-b/nas1=10.0.0.1:7001,[::1]:7002;/site-b/nas2=10.0.0.2:7001",
  ]

  private func process(_ text: String, _ addresses: String...) throws -> KnownProcess {
    KnownProcess(path: path(text), addresses: try addresses.map { try NetworkAddress(parsing: $0) })
  }

  // MARK: The text format that other releases know

  @Test("A redirect is written with processes, addresses and lifetime")
  func writing() throws {
    let processes = [
      try self.process("/site-b/nas1", "10.0.0.1:7001", "[::1]:7002"),
      try self.process("/site-b/nas2", "10.0.0.2:7001"),
    ]
    var redirection = Redirection(directory: path("/site-b"), processes: processes, lifetime: .milliseconds(2500))
    #expect(redirection.metadata == self.good)
    redirection.resolvedPath = path("/site-b/target")
    #expect(redirection.metadata == self.good.merging(["path": "/site-b/target"]) { $1 })
    let nobody = Redirection(directory: .root, processes: [])
    #expect(nobody.metadata == ["directory": "/", "lifetime_ms": "30000", "processes": ""])
  }

  @Test("A redirect is read with processes, addresses and lifetime")
  func reading() throws {
    let read = try Redirection(self.good)
    #expect(read.directory == path("/site-b") && read.lifetime == .milliseconds(2500) && read.resolvedPath == nil)
    #expect(read.processes.map(\.path.description) == ["/site-b/nas1", "/site-b/nas2"])
    #expect(
      read.processes.map { $0.addresses.map(\.description) } == [["10.0.0.1:7001", "[::1]:7002"], ["10.0.0.2:7001"]])
    let other = try Redirection(self.good.merging(["path": "/site-b/target"]) { $1 })
    #expect(other.resolvedPath == path("/site-b/target"))
  }

  @Test("Separators in the names of processes are escaped")
  func escapes() throws {
    let process = try self.process("/a;b=c,d%e/n", "10.0.0.1:7001")
    var metadata = Redirection(directory: path("/a;b=c,d%e"), processes: [process]).metadata
    #expect(metadata["directory"] == "/a;b=c,d%e")
    #expect(metadata["processes"] == "/a%3bb%3dc%2cd%25e/n=10.0.0.1:7001")
    #expect(try Redirection(metadata).processes == [process])
    // Hexadecimal digits can be upper or lower case, and any character can be escaped.
    metadata["processes"] = "/a%3Bb%3dc%2Cd%25e%2f%6E=10.0.0.1:7001"
    #expect(try Redirection(metadata).processes == [process])
  }

  // MARK: Limits

  @Test("A redirect names only processes of its directory, and is valid for half a minute at most")
  func bounds() throws {
    let others = [try self.process("/"), try self.process("/a"), try self.process("/a/b/n"), try self.process("/b/n")]
    let own = try (0..<20).map { try self.process("/a/n\($0)") }
    let redirection = Redirection(directory: path("/a"), processes: others + own, lifetime: .seconds(31))
    #expect(redirection.processes == Array(own.prefix(16)) && redirection.lifetime == .seconds(30))
    #expect(Redirection(directory: .root, processes: [], lifetime: .seconds(-1)).lifetime == .zero)
    #expect(try Redirection(self.good.merging(["lifetime_ms": "4294967295"]) { $1 }).lifetime == .seconds(30))
  }

  @Test(
    "An invalid redirect is refused with the broken rule",
    arguments: [
      (.directory, ""), (.directory, "site-b"), (.processes, "/site-b/nas1"), (.processes, ";"),
      (.processes, "/site-c/nas1=10.0.0.1:1"), (.processes, "/site-b/deep/nas1=10.0.0.1:1"),
      (.processes, "/site-b=10.0.0.1:1"), (.processes, "/site-b/nas1=10.0.0.1"), (.processes, "/site-b/n%4=10.0.0.1:1"),
      (.processes, "/site-b/n%zz=10.0.0.1:1"), (.processes, "/site-b/n%ff=10.0.0.1:1"),
      (.processes, "/site-b/n=10.0.0.1:1,,10.0.0.2:1"), (.processes, "/site-b/n=10.0.0.1:1;"),
      (.processes, (0...16).map { "/site-b/n\($0)=10.0.0.1:1" }.joined(separator: ";")),
      (.processes, "/site-b/n=" + (0...16).map { "10.0.0.\($0):1" }.joined(separator: ",")),
      (.lifetime, ""), (.lifetime, "-1"), (.lifetime, "4294967296"), (.path, "x"), (.path, ""),
    ] as [(Redirection.InvalidMetadataKey, String)])
  func malformed(entry: Redirection.InvalidMetadataKey, text: String) {
    #expect(throws: entry) { try Redirection(self.good.merging([entry.rawValue: text]) { $1 }) }
  }

  @Test("A redirect with more than 64 KiB of processes is refused")
  func tooLong() throws {
    let directory = "/" + (0..<15).map { _ in String(repeating: "d", count: 255) }.joined(separator: "/")
    func redirection(_ count: Int) -> [String: String] {
      let escaped = directory.replacing("d", with: "%64")
      let processes = (0..<count).map { "\(escaped)/n\($0)=" }
      return ["directory": directory, "lifetime_ms": "1", "processes": processes.joined(separator: ";")]
    }
    #expect(try Redirection(redirection(5)).processes.count == 5)
    #expect(throws: Redirection.InvalidMetadataKey.processes) { try Redirection(redirection(6)) }
  }

  @Test("Directory and lifetime are required, processes are not")
  func missing() throws {
    #expect(throws: Redirection.InvalidMetadataKey.directory) { try Redirection(["lifetime_ms": "1"]) }
    #expect(throws: Redirection.InvalidMetadataKey.lifetime) { try Redirection(["directory": "/"]) }
    #expect(try Redirection(["directory": "/", "lifetime_ms": "1"]).processes == [])
  }

  @Test("Directory and path always fit, and one process if there is any space")
  func longest() throws {
    let directory = "/" + (0..<12).map { _ in String(repeating: "d", count: 249) }.joined(separator: "/")
    let target = "/" + (0..<16).map { _ in String(repeating: "t", count: 255) }.joined(separator: "/")
    #expect(target.utf8.count == TreePath.byteCountMax)
    let processes = [
      try self.process("\(directory)/n1", "10.0.0.1:1", "10.0.0.2:1"),
      try self.process("\(directory)/n2", "10.0.0.3:1"),
    ]
    var redirection = Redirection(directory: path(directory), processes: processes)
    #expect(try self.sent(redirection).processes == [self.process("\(directory)/n1", "10.0.0.1:1")])
    redirection.resolvedPath = path(target)
    let read = try self.sent(redirection)
    #expect(
      read.directory == redirection.directory && read.resolvedPath == redirection.resolvedPath && read.processes == [])
  }

  // MARK: Random names

  /// The redirect as a client reads it.
  private func sent(_ redirection: Redirection) throws -> Redirection {
    let status = GoogleRPCStatus(.failedPrecondition, "", reason: "REDIRECTED", redirection.metadata)
    #expect(status.headerByteCount < 15 << 10)
    return try Redirection(status.readMetadata)
  }

  /// - Parameter byteCountMax: Maximum length of a name.
  private func name(_ byteCountMax: Int, _ random: inout SeededRandom) -> PathComponent {
    let pieces = ["%", "=", ";", ",", "%3b", "a", "Z", " ", "\n", "\u{1}", "é", "e\u{301}", "\u{301}", "試", "🌲", "."]
    while true {
      var text = ""
      for _ in 0..<random.number(1...byteCountMax) {
        guard let piece = pieces.randomElement(using: &random), text.utf8.count + piece.utf8.count <= byteCountMax
        else {
          break
        }
        text += piece
      }
      // The name must not be empty or consist of dots.
      if let name = try? PathComponent(text) { return name }
    }
  }

  private func address(_ random: inout SeededRandom) throws -> NetworkAddress {
    let hosts = ["10.0.0.1", "::1", "fe80::1%eth0", "nas-1.example.org", "x"]
    return try NetworkAddress(
      host: hosts.randomElement(using: &random) ?? "x", port: .random(in: 1 ... .max, using: &random))
  }

  private func redirection(
    names byteCountMax: Int, depth: Int, addresses: Int, _ random: inout SeededRandom
  ) throws -> Redirection {
    func anyPath() throws -> TreePath {
      var names: [PathComponent] = []
      for _ in 0..<random.number(0...depth) { names.append(self.name(byteCountMax, &random)) }
      return try TreePath(names)
    }
    let directory = try anyPath()
    var processes: [KnownProcess] = []
    for _ in 0..<random.number(0...Redirection.processCountMax) {
      let path = try directory.appending(self.name(byteCountMax, &random))
      var all: [NetworkAddress] = []
      for _ in 0..<random.number(0...addresses) { all.append(try self.address(&random)) }
      processes.append(KnownProcess(path: path, addresses: all))
    }
    return Redirection(
      directory: directory, processes: processes, lifetime: .milliseconds(random.number(0...30_000)),
      path: random.bool() ? try anyPath() : nil)
  }

  @Test("A redirect with any names is unchanged after writing and reading")
  func roundTrip() throws {
    var random = SeededRandom()
    for _ in 0..<1000 {
      let redirection = try self.redirection(names: 12, depth: 2, addresses: 2, &random)
      #expect(try self.sent(redirection) == redirection, "seed \(random.seed)")
    }
  }

  @Test("If space is short, only the last processes and addresses are omitted")
  func shortening() throws {
    var random = SeededRandom()
    var shortenedCount = 0
    for _ in 0..<100 {
      let redirection = try self.redirection(names: 255, depth: 15, addresses: 16, &random)
      let read = try self.sent(redirection)
      #expect(
        read.directory == redirection.directory && read.resolvedPath == redirection.resolvedPath, "seed \(random.seed)")
      #expect(read.lifetime == redirection.lifetime, "seed \(random.seed)")
      if read.processes != redirection.processes { shortenedCount += 1 }
      guard let last = read.processes.last else { continue }
      let whole = redirection.processes[read.processes.count - 1]
      #expect(read.processes.dropLast() == redirection.processes.prefix(read.processes.count - 1))
      #expect(last.path == whole.path && whole.addresses.starts(with: last.addresses), "seed \(random.seed)")
    }
    #expect(shortenedCount > 0, "seed \(random.seed)")
  }

  @Test("A damaged redirect is refused or still valid")
  func damage() throws {
    var random = SeededRandom()
    var refusedCount = 0
    for _ in 0..<2000 {
      var metadata = try self.redirection(names: 6, depth: 2, addresses: 2, &random).metadata
      for _ in 0..<random.number(1...3) {
        // Sorted, because a dictionary has no order and the seed must always cause the same damage.
        guard let entry = metadata.keys.sorted().randomElement(using: &random), let text = metadata[entry] else {
          break
        }
        var bytes = Array(text.utf8)
        let place = random.number(0...bytes.count)
        let end = min(bytes.count, place + random.number(0...4))
        let separators = Array("%=;,:/[".utf8)
        let new = random.bool() ? random.bytes(random.number(0...4)) : [separators.randomElement(using: &random) ?? 0]
        bytes.replaceSubrange(place..<end, with: new)
        metadata[entry] = String(decoding: bytes, as: UTF8.self)
      }
      guard let read = try? Redirection(metadata) else {
        refusedCount += 1
        continue
      }
      #expect(read.processes.allSatisfy { $0.path.parent == read.directory }, "seed \(random.seed)")
      #expect(try self.sent(read) == read, "seed \(random.seed)")
    }
    #expect(refusedCount > 0, "seed \(random.seed)")
  }
}
