// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Synchronization

/// A ``QuietTree`` in the domain, which is the working directory of a program in each mount.
final class QuietDirectory: Sendable {
  struct Reader: Sendable {
    let person: Person
    let folder: MountedFolder
    fileprivate let directory: FUSENode
  }

  let path: String
  let readers: [Reader]
  private let transcript: Transcript
  private let ledger = Mutex(QuietLedger())

  private static let fileMode: FileMode = 0o666
  private static let openMode: FileMode = 0o755
  private static let closedMode: FileMode = 0o700
  /// The shortest round trip. A faster read cannot have asked the domain.
  private static let roundTrip = NetworkLink.normalDelay * 2

  /// Enters the directory in all mounts, for the rest of the world.
  init(_ path: String, _ people: [Person], _ transcript: Transcript) async throws {
    var readers: [Reader] = []
    for person in people {
      guard let folder = person.folder else { continue }
      let directory = try await folder.retainNode(at: .init(String(path.dropFirst()), in: .root))
      readers.append(Reader(person: person, folder: folder, directory: directory))
    }
    (self.path, self.readers, self.transcript) = (path, readers, transcript)
  }

  static func prepare(_ path: String, _ owner: Client) async throws {
    let tree = QuietTree()
    try await owner.makeDirectory(path, mode: 0o770)
    try await owner.makeDirectory(self.join(path, [tree.subdirectory]), mode: self.openMode)
    for (file, size) in tree.files.sorted(by: { $0.value < $1.value }) {
      try await owner.writeBytes(self.bytes(size), to: self.join(path, tree.path(of: file)), mode: self.fileMode)
    }
  }

  private static func bytes(_ count: Int) -> [UInt8] { [UInt8](repeating: 1, count: count) }
  private static func join(_ path: String, _ names: [String]) -> String { ([path] + names).joined(separator: "/") }

  /// The present state; nil if the result of a change is unknown.
  var tree: QuietTree? { self.ledger.withLock { $0.isSettled ? $0.latest : nil } }

  // MARK: Reading

  /// Reads, and judges the result. Returns whether it came from a cache.
  @discardableResult
  func poll(_ read: QuietLedger.Read, by reader: Reader) async throws -> Bool {
    let (began, role) = (WorldTime.now, reader.person.role)
    let index = self.ledger.withLock { $0.oldestIndex(for: role) }
    // Only reads that go wrong become events, because there are so many.
    func record(_ result: String) -> Transcript.EventID {
      let event = self.transcript.begin("\(read)", by: reader.person.name, on: self.path, at: began)
      self.transcript.end(event, result)
      return event
    }
    let outcome: QuietLedger.Outcome
    do { outcome = try await self.outcome(of: read, by: reader) } catch let error as BlocktreeError {
      self.transcript.judge(error, of: record("\(error)"), "\(read)", on: self.path, by: reader.person)
      return false
    }
    let isCached = WorldTime.now - began < Self.roundTrip
    self.transcript.notePoll(isCached: isCached)
    if let right = self.ledger.withLock({ $0.note(outcome, of: read, by: role, since: index) }) {
      self.transcript.report(
        "\(reader.person.name): \(read) in \(self.path) → \(outcome)\(isCached ? " from a cache" : ""), "
          + "but it must be one of \(right)", on: self.path, after: record("\(outcome)"))
    }
    return isCached
  }

  /// Reads everything in each mount.
  func pollAll() async throws {
    for reader in self.readers {
      for read in QuietLedger.Read.all { try await self.poll(read, by: reader) }
    }
  }

  private func outcome(of read: QuietLedger.Read, by reader: Reader) async throws -> QuietLedger.Outcome {
    let folder = reader.folder
    do {
      switch read {
      case .stat(let path): return .size(Int(try await folder.attributes(at: path, in: reader.directory).size))
      case .list(let subdirectory):
        let names = try await folder.retryingStaleNodes {
          try await folder.withNode(at: subdirectory.map { [$0] } ?? [], in: reader.directory) {
            try await folder.names(in: $0)
          }
        }
        return .names(names.filter { !$0.hasPrefix(MountedFolder.temporaryPrefix) })
      }
    } catch let error as BlocktreeError where [.notFound, .permissionDenied].contains(error.reason) {
      return error.reason == .notFound ? .missing : .denied
    }
  }

  // MARK: Changing

  /// Makes a change, through the person's mount if there is one. Does nothing after a change has failed.
  func change(_ change: QuietTree.Change, by person: Person) async throws {
    guard let tree = self.tree else { return }
    let reader = self.readers.first { person.folder != nil && $0.person.role == person.role }
    try await self.record(change, as: "\(change)", by: person, inMountOf: reader?.person.role) {
      if let reader { return try await self.perform(change, from: tree, in: reader) }
      try await self.perform(change, from: tree, with: person.client)
    }
  }

  /// Notes a change that `body` makes.
  func record(
    _ change: QuietTree.Change, as text: String, by person: Person, inMountOf role: Role? = nil,
    _ body: () async throws -> Void
  ) async throws {
    self.ledger.withLock { $0.begin(change, inMountOf: role) }
    guard try await self.transcript.attempt(text, on: self.path, by: person, body) else { return }
    self.ledger.withLock { $0.acknowledge() }
  }

  private func perform(_ change: QuietTree.Change, from tree: QuietTree, with client: Client) async throws {
    let next = tree.applying(change)
    func path(_ names: [String]) -> String { Self.join(self.path, names) }
    switch change {
    case .write(let file), .append(let file):
      let (mode, start): (WriteMode, Int) =
        if case .append = change { (.append, tree.size(of: file)) } else { (.replace, 0) }
      try await client.writeBytes(
        Self.bytes(next.size(of: file) - start), to: path(tree.path(of: file)), mode, mode: Self.fileMode)
    case .remove(let file): try await client.remove(path(tree.path(of: file)))
    case .rename(let name, let other): try await client.rename(path([name]), to: path([other]))
    case .renameSubdirectory: try await client.rename(path([tree.subdirectory]), to: path([next.subdirectory]))
    case .toggleAccess:
      try await client.setAttributes(
        path([tree.subdirectory]), AttributeChanges(mode: next.isClosed ? Self.closedMode : Self.openMode))
    }
  }

  private func perform(_ change: QuietTree.Change, from tree: QuietTree, in reader: Reader) async throws {
    let (next, folder, top) = (tree.applying(change), reader.folder, reader.directory)
    func inDirectory(of file: QuietTree.File, _ body: (FUSENode) async throws -> Void) async throws {
      try await folder.withNode(at: tree.path(of: file).dropLast(), in: top, body)
    }
    switch change {
    case .write(let file):
      let size = next.size(of: file)
      let name = "\(MountedFolder.temporaryPrefix)\(size)"
      try await inDirectory(of: file) { directory in
        try await folder.create(name, in: directory, mode: Self.fileMode, [(0, Self.bytes(size)[...])])
        try await folder.rename(.init(name, in: directory), to: .init(file.name, in: directory))
      }
    case .append(let file):
      let bytes = Self.bytes(next.size(of: file) - tree.size(of: file))
      try await inDirectory(of: file) { try await folder.append(bytes, to: file.name, in: $0) }
    case .remove(let file): try await inDirectory(of: file) { try await folder.unlink(.init(file.name, in: $0)) }
    case .rename(let name, let other): try await folder.rename(.init(name, in: top), to: .init(other, in: top))
    case .renameSubdirectory:
      try await folder.rename(.init(tree.subdirectory, in: top), to: .init(next.subdirectory, in: top))
    case .toggleAccess:
      var attributes = FUSEAttributeChange()
      attributes.mode = UInt32((next.isClosed ? Self.closedMode : Self.openMode).rawValue)
      try await folder.withNode(tree.subdirectory, in: top) { _ = try await folder.ask(.setattr(attributes), $0) }
    }
  }
}
