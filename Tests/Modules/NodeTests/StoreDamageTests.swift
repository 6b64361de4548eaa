// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing

/// Damages one page or bit in the store of an only member, and follows the manual: start it, and salvage the store
/// unless all files can be read. Prints what each kind of damage has cost.
@Suite("Damage to an only member's store")
struct StoreDamageTests {
  /// The contents by path; nil for a removed file.
  private typealias Files = [String: [UInt8]?]

  @Test("each file reads correctly, or is reported as lost", .timeLimit(.minutes(60)), arguments: [false, true])
  func damage(afterKill: Bool) async throws {
    let node = try await NodeUnderTest.initialized()
    let files = try await Self.fill(node, endsWithKill: afterKill)
    let intact = node.scratch.path + "/intact"
    try FileManager.default.moveItem(atPath: node.directory, toPath: intact)
    for seed in Seeds.first(usually(4, soak: 10), quick: 1) {
      try? FileManager.default.removeItem(atPath: node.directory)
      _ = try await Program("/bin/cp", ["-a", "--sparse=always", intact, node.directory]).end()
      var random = SeededRandom(seed: seed &* 2 &+ (afterKill ? 1 : 0))
      let damage = try Self.damage(node.directory + "/generation-1", &random)
      let outcome = try await Self.recover(node, files, "\(damage); \(Seeds.again(seed))")
      print("store damage: seed \(seed), \(afterKill ? "killed" : "stopped"), \(damage): \(outcome)")
    }
  }

  /// Leaves replaced and removed rows in the index, and changes in both logs.
  private static func fill(_ node: NodeUnderTest, endsWithKill: Bool) async throws -> Files {
    let process = try await node.start()
    let files: Files = try await withClient(node.profile) { client in
      var (files, random) = (Files(), SeededRandom(seed: 1))
      for folder in 0..<5 { _ = try await client.makeDirectory("/\(folder)") }
      for (round, count) in [150, 50, 30].enumerated() {
        if round > 0 { _ = try await client.cluster.backup(toFile: "\(node.scratch.path)/backup\(round)") { _ in } }
        for step in 0..<count {
          let number = round == 0 ? step : random.number(0...170)
          let path = "/\(number % 5)/file\(number)"
          let bytes = random.bytes([100, 3_000, 10_000, 30_000, 150_000][random.number(0...4)])
          _ = try await client.write(bytes, to: path)
          files[path] = bytes
        }
        for number in [20..<60, 100..<104, 120..<124][round] where files["/\(number % 5)/file\(number)"] != .some(nil) {
          try await client.remove("/\(number % 5)/file\(number)")
          files["/\(number % 5)/file\(number)"] = .some(nil)
        }
      }
      return files
    }
    process.signal(endsWithKill ? SIGKILL : SIGTERM)
    _ = try await process.end()
    return files
  }

  /// Chooses a file, and then one of its pages that are in use. The index is chosen more often.
  private static func damage(_ store: String, _ random: inout SeededRandom) throws -> String {
    let names = try FileManager.default.subpathsOfDirectory(atPath: store).sorted() + ["index.sqlite", "index.sqlite"]
    while true {
      let name = names[random.number(0...names.count - 1)]
      guard let data = try? Data(contentsOf: URL(filePath: "\(store)/\(name)"), options: .alwaysMapped) else {
        continue
      }
      let pages = stride(from: 0, to: data.count, by: 4_096).map { $0..<min($0 + 4_096, data.count) }
      guard let page = pages.filter({ data[$0] != Data(count: $0.count) }).randomElement(using: &random) else {
        continue
      }
      var bytes = Array(data[page])
      let kind = ["bit", "bit", "zeros", "noise"][random.number(0...3)]
      if kind == "bit" {
        // Headers are small, but a wrong bit in them does the most harm.
        let end = random.chance(30) ? 63 : (bytes.lastIndex { $0 != 0 } ?? 0)
        bytes[random.number(0...min(end, bytes.count - 1))] ^= 1 << random.number(0...7)
      } else {
        bytes = kind == "zeros" ? [UInt8](repeating: 0, count: bytes.count) : random.bytes(bytes.count)
      }
      let file = try FileHandle(forUpdating: URL(filePath: "\(store)/\(name)"))
      try file.seek(toOffset: UInt64(page.lowerBound))
      try file.write(contentsOf: bytes)
      try file.close()
      return "\(kind) in page \(page.lowerBound / 4_096 + 1) of \(name)"
    }
  }

  private static func recover(_ node: NodeUnderTest, _ files: Files, _ comment: Comment) async throws -> String {
    if let process = try? await node.start() {
      let (failed, wrong) = try await self.compare(node, files)
      process.signal(SIGTERM)
      _ = try await process.end()
      #expect(wrong.isEmpty, comment)
      if failed.isEmpty { return "all files, directly" }
    }
    let end = try await node.run([
      "restore", "--dir", node.directory, "--from", node.directory + "/generation-1", "--accept-loss",
    ])
    guard end.status == 0 else {
      #expect(end.errors.contains("restore a backup instead"), "\(end); \(comment)")
      return "no files, as salvage refuses: \(end.errors.split(separator: "because ").last?.prefix { $0 != ";" } ?? "")"
    }
    let process = try await node.start()
    let (failed, wrong) = try await self.compare(node, files)
    let unnamed = (failed + wrong).filter { path in
      !["\(path) (", "\(path.prefix(3)) ("].contains { end.output.contains("\n  \($0)") }
    }
    #expect(unnamed.isEmpty || end.output.contains("any file below /"), "\(unnamed); \(end); \(comment)")
    #expect(wrong.isEmpty || end.output.contains("any file below /"), "\(wrong); \(end); \(comment)")
    try await withClient(node.profile) { client in
      _ = try await client.write([1], to: "/new")
      try? FileManager.default.removeItem(atPath: node.scratch.path + "/after")
      _ = try await client.cluster.backup(toFile: node.scratch.path + "/after") { _ in }
    }
    try await process.stop()
    let count = failed.count + wrong.count
    return count == 0
      ? "all files, after salvage"
      : "\(files.count - count) of \(files.count) files, \(unnamed.count) lost without a name"
  }

  /// The files that cannot be read, and those with other contents.
  private static func compare(_ node: NodeUnderTest, _ files: Files) async throws -> (failed: [String], wrong: [String])
  {
    var configuration = ClientConfiguration()
    (configuration.timeout, configuration.reconnectionPatience) = (.seconds(10), .zero)
    return try await withClient(node.profile, configuration: configuration) { client in
      var (failed, wrong) = ([String](), [String]())
      for (path, bytes) in files {
        do {
          if try await client.readAll(path).bytes != bytes { wrong.append(path) }
        } catch let error as BlocktreeError {
          if [.unavailable, .deadlineExceeded].contains(error.code) { return (Array(files.keys), wrong) }
          if bytes != nil { failed.append(path) }
        }
      }
      return (failed, wrong)
    }
  }
}
