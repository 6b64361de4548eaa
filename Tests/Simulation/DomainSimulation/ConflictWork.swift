// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization

/// People start conflicting operations on new names at nearly the same moment. In the other work, one change seldom
/// commits between the path lookup and the commit of another.
struct ConflictWork: Sendable {
  private typealias Operation = @Sendable () async throws -> Void

  private final class AcknowledgedValues: Sendable {
    let values = Mutex<Set<UInt64>>([])
  }

  private let owner: Person
  private let writers: [Person]
  private let transcript: Transcript
  private let values: Counter
  private let directories: Observations<DirectoryModel>
  private let random = WorldRandom()

  private static let parent = "/conflicts"
  /// The periods within which operations start. A commit takes about a millisecond.
  private static let spreadsInMicroseconds = [300, 1_000, 2_000]

  init(_ people: [Person], _ transcript: Transcript, _ values: Counter) {
    self.owner = Person.first(.owner, among: people)
    self.writers = [.owner, .resident, .guest].map { Person.first($0, among: people) }
    (self.transcript, self.values) = (transcript, values)
    self.directories = Observations(DirectoryModel(), transcript)
  }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.parent, mode: 0o770)
    try await owner.setAttributes(self.parent, AttributeChanges(trash: .kept(seconds: 86_400)))
  }

  func performAny() async throws {
    let name = "\(self.values.next())"
    if self.random.chance(50) {
      try await self.fillAndRemove("\(Self.parent)/\(name)")
    } else {
      try await self.writeAndRename(to: .init(directory: Self.parent, name: name))
    }
  }

  func check() { self.directories.check() }

  private func startTogether(_ operations: [Operation]) async throws {
    let spread = self.random.element(of: Self.spreadsInMicroseconds)
    try await withThrowingTaskGroup(of: Void.self) { group in
      for operation in operations {
        let delay = Duration.microseconds(self.random.number(0...spread))
        group.addTask {
          try await Task.sleep(for: delay)
          try await operation()
        }
      }
      try await group.waitForAll()
    }
  }

  // MARK: Directories

  /// One person removes a new directory while one or two create something in it.
  private func fillAndRemove(_ directory: String) async throws {
    let (usesTrash, addsFiles) = (self.random.chance(80), self.random.chance(60))
    try await self.observe(.make, on: directory) { try await $0.makeDirectory(directory, mode: 0o770) }
    let remove: Operation = {
      try await self.observe(.discard, on: directory) { client in
        if usesTrash {
          try await client.discard(directory, .directory)
        } else {
          try await client.permanent.remove(directory, .directory)
        }
      }
    }
    let add: Operation = {
      let name = self.random.element(of: ["a", "b"])
      try await self.observe(.addFile(name), on: directory) { client in
        if addsFiles {
          try await client.writeBytes([1], to: "\(directory)/\(name)", .create, mode: 0o660)
        } else {
          try await client.makeDirectory("\(directory)/\(name)", mode: 0o770)
        }
      }
    }
    try await self.startTogether(self.random.chance(25) ? [remove, add, add] : [remove, add])
  }

  /// Lets any person make a change, and notes its outcome.
  private func observe(
    _ input: DirectoryModel.Input, on directory: String, _ change: (Client) async throws -> Void
  ) async throws {
    let person = self.random.element(of: self.writers)
    try await self.directories.observe(
      input, on: directory, by: person, isRead: false, outcome: DirectoryModel.Output.init
    ) {
      try await change(person.client)
      return .done
    }
  }

  // MARK: Files

  /// One program of the owner writes a new file while another renames a file to the same name. If both succeed, one
  /// content must be in the file and the other in the trash.
  private func writeAndRename(to file: TreeModel.FilePath) async throws {
    let (client, path, source) = (self.owner.client, file.description, "\(file).new")
    let (moved, written) = (self.values.next(), self.values.next())
    let mode: WriteMode = self.random.chance(50) ? .create : .replace
    let hasSource = try await self.transcript.attempt("write \(moved) to \(source)", on: path, by: self.owner) {
      try await client.writeBytes(FileRecord.bytes(of: moved), to: source)
    }
    guard hasSource else { return }
    let acknowledged = AcknowledgedValues()
    let rename: Operation = {
      try await self.transcript.attempt("rename \(source) to \(path)", on: path, by: self.owner) {
        try await client.rename(source, to: path)
        acknowledged.values.withLock { _ = $0.insert(moved) }
      }
    }
    let write: Operation = {
      try await self.transcript.attempt(
        "write \(written) to \(path) (\(mode))", on: path, by: self.owner,
        permitting: mode == .create ? [.alreadyExists] : []
      ) {
        try await client.writeBytes(FileRecord.bytes(of: written), to: path, mode)
        acknowledged.values.withLock { _ = $0.insert(written) }
      }
    }
    try await self.startTogether([rename, write])
    let expected = acknowledged.values.withLock { $0 }
    if expected.count == 2 { try await self.requireKept(expected, of: file) }
  }

  private func requireKept(_ expected: Set<UInt64>, of file: TreeModel.FilePath) async throws {
    let (client, path) = (self.owner.client, file.description)
    try await self.transcript.attempt("look for all contents", on: path, by: self.owner) {
      var lost = expected.subtracting(try FileRecord.validValues(in: await client.readBytes(path).bytes, of: file))
      do {
        for item in try await client.trash(of: Self.parent) where item.trash?.originalName == file.name {
          let bytes = try await client.readBytes("\(Self.parent)/\(item.name)").bytes
          lost.subtract(try FileRecord.validValues(in: bytes, of: file))
        }
      } catch let error as BlocktreeError where error.reason == .notFound && self.transcript.hadFullDisk {
        // The item was deleted to make room.
        return
      }
      if lost.isEmpty || self.transcript.hadFullDisk { return }
      self.transcript.report("neither \(path) nor the trash has \(lost.sorted())", on: path)
    }
  }
}
