// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import SwiftProtobuf

/// Changes that are in progress while the leader changes. They have no operation ids, because ids hide from the caller
/// that a process has performed a change twice, or has refused a change that took effect.
struct FailoverWork: Sendable {
  let owner: Person
  let transcript: Transcript
  let values: Counter
  let random = WorldRandom()

  /// Changes in different directories do not share a log entry.
  static let directories = (0..<16).map { "\(Self.parent)/\($0)" }
  static let parent = "/failover"
  private static let transferAttemptsMax = 5

  init(_ people: [Person], _ transcript: Transcript, _ values: Counter) {
    (self.owner, self.transcript, self.values) = (Person.first(.owner, among: people), transcript, values)
  }

  static func prepare(_ owner: Client) async throws {
    for path in [self.parent] + self.directories { try await owner.makeDirectory(path, mode: 0o755) }
  }

  func newPath(in directory: String) -> String { "\(directory)/\(self.values.next())" }

  /// Creates a directory with a new name, and without an operation id. The client retries only after errors that
  /// promise that nothing was changed, so the name can never be taken.
  ///
  /// - Returns: whether the change was acknowledged.
  @discardableResult
  func makeDirectoryOnce(_ path: String) async throws -> Bool {
    typealias Method = Blocktree_V1_FilesystemService.Method.MakeDirectory
    return try await self.transcript.attempt("create \(path) without an id", on: Self.parent, by: self.owner) {
      do {
        let _: Method.Output = try await self.owner.client.send(
          Method.Input.with { $0.path = path }, to: Method.descriptor)
      } catch let error as BlocktreeError where error.reason == .alreadyExists {
        self.transcript.report("a single request has created \(path), and then found that it exists", on: Self.parent)
      }
    }
  }

  /// Lets a member lead, and makes a change there. Then the owner's client knows the leader, and the leader has inode
  /// numbers.
  ///
  /// - Returns: false if that has failed.
  func beginWorking(at member: Int) async throws -> Bool {
    guard try await self.transferLeadership(to: member) else { return false }
    return try await self.makeDirectoryOnce(self.newPath(in: Self.directories[0]))
  }

  /// - Returns: whether the member leads. A member that is replacing its store cannot.
  func transferLeadership(to member: Int) async throws -> Bool {
    let path = "/\(SimulatedCluster.name(member))"
    for _ in 0..<Self.transferAttemptsMax {
      do {
        if try await self.owner.client.cluster.transferLeadership(to: path).leader.process == path { return true }
      } catch is BlocktreeError {
        await WorldTime.pass(.milliseconds(20))
      }
    }
    return false
  }

  /// Writes new files, and reads each at this member as soon as the write is acknowledged.
  func writeAndRead(fileCount: Int, at member: Int) async throws {
    // Processes do not name each other to anonymous callers, so this client stays at the member.
    let addresses = SimulatedCluster.addresses(of: member).map { "\($0):7777" }
    let profile = try self.owner.client.profile.anonymous.starting(from: addresses)
    let configuration = ClientConfiguration(
      timeout: Person.timeout, connectionPatience: Person.timeout, reconnectionPatience: Person.timeout)
    try await withClient(profile, configuration: configuration) { client in
      for _ in 0..<fileCount { try await self.writeAndRead(by: Person(role: .anonymous, client: client)) }
    }
  }

  private func writeAndRead(by reader: Person) async throws {
    let (path, bytes) = (self.newPath(in: Self.directories[0]), FileRecord.bytes(of: self.values.next()))
    let isWritten = try await self.transcript.attempt("write \(path)", on: Self.parent, by: self.owner) {
      try await self.owner.client.writeBytes(bytes, to: path, .create, mode: 0o644)
    }
    guard isWritten else { return }
    try await self.transcript.attempt("read \(path)", on: Self.parent, by: reader) {
      if try await reader.client.readBytes(path).bytes == bytes { return }
      self.transcript.report("\(path) does not have the content that was written", on: Self.parent)
    }
  }
}
