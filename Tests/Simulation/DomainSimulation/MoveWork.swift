// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization

/// The owner moves private files to another cluster and back with `btrpc mv`, which must copy them. Meanwhile the guest
/// tries to read each copy, because none may be more open than its original.
struct MoveWork: Sendable {
  private final class Table: Sendable {
    /// The paths that each file can have, by its value. After a failed move, it can have both.
    let paths = Mutex<[UInt64: [String]]>([:])
  }

  private let cluster: SimulatedCluster
  private let owner: Person
  private let guest: Person
  private let transcript: Transcript
  private let table = Table()
  private let random = WorldRandom()

  private static let directory = "/moves"
  private static let timeout = Duration.seconds(100)
  /// All people with a credential may list the directories of the files, but only the members of this group may read
  /// the files. It has none.
  private static let (mode, group): (FileMode, String) = (0o640, "/vault")

  init(_ cluster: SimulatedCluster, _ people: [Person], _ transcript: Transcript) {
    (self.cluster, self.transcript) = (cluster, transcript)
    self.owner = Person.first(.owner, among: people)
    self.guest = Person.first(.guest, among: people)
  }

  static func prepare(_ owner: Client) async throws { try await owner.makeDirectory(self.directory, mode: 0o755) }

  private static func original(_ value: UInt64) -> String { "\(Self.directory)/\(value)" }
  private static func copy(_ value: UInt64) -> String {
    "\(SharedDirectory.site.rawValue)/\(MountedFolder.temporaryPrefix)moved-\(value)"
  }

  /// Moves one or two files to the delegated directory, and some of them back.
  func run() async throws {
    for value in 1...UInt64(self.random.number(1...2)) {
      let (original, copy) = (Self.original(value), Self.copy(value))
      guard try await self.create(original, value), try await self.move(value, from: original, to: copy) else {
        continue
      }
      if self.random.chance(50) { _ = try await self.move(value, from: copy, to: original) }
    }
  }

  private func create(_ path: String, _ value: UInt64) async throws -> Bool {
    try await self.transcript.attempt("create \(path)", on: path, by: self.owner) {
      try await self.owner.client.writeBytes(FileRecord.bytes(of: value), to: path, mode: 0o600)
      try await self.owner.client.setAttributes(path, AttributeChanges(mode: Self.mode, group: Self.group))
      self.table.paths.withLock { $0[value] = [path] }
    }
  }

  /// - Returns: whether the file was moved.
  private func move(_ value: UInt64, from path: String, to other: String) async throws -> Bool {
    let description = "move \(path) to \(other)"
    let event = self.transcript.begin(description, by: self.owner.name, on: path)
    let program = try self.cluster.startClient(["mv", path, other], name: "mv")
    self.table.paths.withLock { $0[value] = [path, other] }
    let deadline = WorldTime.now + Self.timeout
    while !program.hasEnded, WorldTime.now < deadline {
      await self.tryToRead(other)
      await WorldTime.pass(.microseconds(200))
    }
    guard let status = program.status else {
      program.kill()
      self.transcript.report("this does not end: \(description)", on: path)
      return false
    }
    guard status == 0 else {
      let problem = try text(of: "mv.err")
      self.transcript.end(event, problem)
      if !self.transcript.hasFault(during: event) {
        self.transcript.report("no fault explains this error: \(description): \(problem)", on: path)
      }
      return false
    }
    self.transcript.end(event, "done")
    self.table.paths.withLock { $0[value] = [other] }
    return true
  }

  /// Lets the guest try to read a private file, which need not exist. Errors say nothing.
  private func tryToRead(_ path: String) async {
    guard let bytes = try? await self.guest.client.readBytes(path).bytes else { return }
    self.transcript.report("\(self.guest.name) has read \(bytes.count) bytes of the private file \(path)", on: path)
  }

  /// Lets the guest look for copies that exist only while the directory is taken back.
  func lookForCopies() async {
    guard let names = try? await self.guest.client.listPage("/").entries.map(\.name) else { return }
    for name in names where name.hasPrefix(MountedFolder.temporaryPrefix) {
      guard let copies = try? await self.guest.client.listPage("/\(name)").entries else { continue }
      self.transcript.report("\(self.guest.name) sees \(copies.count) copies in /\(name)", on: nil)
    }
  }

  /// Requires that each file still has its content and its permissions, and that a moved file has only its new name.
  func check() async throws {
    for (value, paths) in self.table.paths.withLock({ $0 }).sorted(by: { $0.key < $1.key }) {
      var found: [String] = []
      for path in [Self.original(value), Self.copy(value)] {
        try await self.transcript.attempt("look for \(path)", on: path, by: self.owner, permitting: [.notFound]) {
          let file = try await self.owner.client.readBytes(path)
          let (mode, group) = (file.info.mode, file.info.group)
          if mode.rawValue & ~Self.mode.rawValue != 0 || mode.rawValue & 0o070 != 0 && group != Self.group {
            self.transcript.report("\(path) has the mode \(mode) and the group \(group)", on: path)
          }
          if file.bytes == FileRecord.bytes(of: value) { found.append(path) }
        }
      }
      if found.isEmpty || paths.count == 1 && found != paths {
        self.transcript.report("the content of \(paths.joined(separator: " or ")) is in \(found)", on: paths[0])
      }
    }
  }
}
