// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FoundationEssentials

/// An upload of the owner that must succeed, whatever faults happen.
struct LargeUpload: Sendable {
  enum Source: CaseIterable {
    case memory, stream, btrpc
  }

  private let cluster: SimulatedCluster
  private let owner: Person
  private let transcript: Transcript
  /// No two sectors are equal, so a piece at a wrong offset shows.
  private let content: String

  static let path: String = "/large-upload"
  private static let localFile: String = "large-upload"
  private static let timeout: Duration = .seconds(120)

  init(byteCount: Int, _ cluster: SimulatedCluster, _ owner: Person, _ transcript: Transcript) {
    (self.cluster, self.owner, self.transcript) = (cluster, owner, transcript)
    self.content = (0..<(byteCount / 4096)).map { String(repeating: "\(10_000_000 + $0)", count: 512) }.joined()
  }

  /// - Returns: whether the file was stored.
  func store(from source: Source) async -> Bool {
    await self.require("upload \(self.content.utf8.count) bytes from \(source)") {
      switch source {
      case .memory: try await self.owner.client.write(Array(self.content.utf8), to: Self.path)
      case .stream: try await self.owner.client.write(to: Self.path) { try await $0.write(Array(self.content.utf8)) }
      case .btrpc: try await self.put()
      }
    }
  }

  func verifyAndRemove() async {
    _ = await self.require("read and remove the upload") {
      guard try await Data(self.owner.client.readAll(Self.path).bytes) == Data(Array(self.content.utf8)) else {
        throw SimulationError("the file differs from its source")
      }
      try await self.owner.client.remove(Self.path)
    }
  }

  /// Notes a count in the transcript, and reports it if it is out of range.
  func expect(_ what: String, _ count: Int, in range: ClosedRange<Int>) {
    self.transcript.end(self.transcript.begin("count \(what)", by: "check", on: Self.path), "\(count)")
    if !range.contains(count) { self.transcript.report("\(what): \(count), expected \(range)", on: Self.path) }
  }

  private func put() async throws {
    try write(self.content, to: Self.localFile)
    let process: SimulatedProcess = try self.cluster.startClient(["put", Self.localFile, Self.path], name: "put")
    defer { if !process.hasEnded { process.kill() } }
    while !process.hasEnded { try await Task.sleep(for: .milliseconds(50)) }
    guard process.status == 0 else { throw SimulationError(try text(of: "put.err")) }
  }

  private func require(_ what: String, _ body: @escaping @Sendable () async throws -> Void) async -> Bool {
    let event: Transcript.EventID = self.transcript.begin(what, by: self.owner.name, on: Self.path)
    defer { self.transcript.end(event) }
    do {
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { try await body() }
        group.addTask {
          try await Task.sleep(for: Self.timeout)
          throw SimulationError("unfinished after \(Self.timeout)")
        }
        try await group.next()
        group.cancelAll()
      }
      return true
    } catch {
      self.transcript.report("this must succeed: \(what) → \(error)", on: Self.path)
      return false
    }
  }
}
