// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization

/// People who lock the same files, with the client and through mounts. At most one person has a lock, and each client
/// gets a higher fencing token.
struct LockWork: Sendable {
  /// A time during which a person could rely on a lock.
  private struct Holding {
    let holder: String
    let moments: ClosedRange<UInt64>
  }

  private struct LockedFile {
    var holdings: [Holding] = []
    var lastToken: UInt64 = 0
  }

  private final class Table: Sendable {
    let files = Mutex<[String: LockedFile]>([:])
  }

  private let transcript: Transcript
  /// Numbers moments and the owners of locks.
  private let numbers: Counter
  private let table = Table()
  private let random = WorldRandom()

  private static let directory = "/locks"
  private static let files = ["1", "2"].map { TreeModel.FilePath(directory: Self.directory, name: $0) }
  private static let patience = Duration.seconds(60)
  /// Usually enough to connect again after an outage, and to get a free lock.
  private static let reconnectionTime = Duration.seconds(4)

  init(_ transcript: Transcript, _ numbers: Counter) { (self.transcript, self.numbers) = (transcript, numbers) }

  static func prepare(_ people: [Person]) async throws {
    try await people[0].client.makeDirectory(self.directory, mode: 0o755)
    for file in self.files { try await people[0].client.writeBytes([1], to: file.description, mode: 0o666) }
  }

  func lockAny(_ person: Person) async throws {
    try await self.lock(self.random.element(of: Self.files), by: person, for: self.holdingTime)
  }

  /// Cuts all people off until the lock of one of them has expired. Then another person asks for the lock, while the
  /// first one still wants to hold it. The cluster must be healthy.
  func lockDuringOutage(among people: [Person], _ injector: FaultInjector) async throws {
    let (file, length) = (self.random.element(of: Self.files), self.random.duration(10_200...11_500))
    let isMounted = self.random.chance(25)
    let holder = self.random.element(of: people.filter { $0.role != .anonymous && ($0.folder != nil) == isMounted })
    let rival = self.random.element(of: people.filter { $0.role != .anonymous && $0.role != holder.role })
    let (grants, continuation) = AsyncStream.makeStream(of: Void.self)
    let holding = Task {
      defer { continuation.finish() }
      try await self.lock(file, by: holder, for: length + Self.reconnectionTime) { continuation.yield() }
    }
    for await _ in grants {
      await injector.cutOffPeople(for: length)
      try await self.lock(file, by: rival, for: .milliseconds(10))
    }
    try await holding.value
  }

  /// - Parameter onGrant: called when the person has got the lock.
  private func lock(
    _ file: TreeModel.FilePath, by person: Person, for length: Duration, onGrant: @escaping @Sendable () -> Void = {}
  ) async throws {
    let path = file.description
    try await self.transcript.attempt("lock \(path)", on: path, by: person) {
      if let folder = person.folder {
        return try await folder.withLockedFile(file, owner: self.numbers.next()) {
          onGrant()
          return await self.hold(path, by: person, for: length)
        } confirm: {
          self.note($0, of: path)
        }
      }
      try await person.client.withLockedFile(path, .exclusive, patience: Self.patience) { token in
        self.note(token, of: path, by: person)
        onGrant()
        // The task is cancelled when the lock is lost.
        self.note(await self.hold(path, by: person, for: length), of: path)
      }
    }
  }

  /// Waits for a while, or until the task is cancelled.
  private func hold(_ path: String, by person: Person, for length: Duration) async -> Holding {
    let event = self.transcript.begin("has the lock \(path)", by: person.name, on: path)
    defer { self.transcript.end(event) }
    let start = self.numbers.next()
    try? await Task.sleep(for: length)
    return Holding(holder: person.name, moments: start...self.numbers.next())
  }

  /// How long a person holds a lock: sometimes for longer than the lease, so that the client must renew it.
  private var holdingTime: Duration {
    let longest = self.random.element(of: [100, 100, 100, 1500])
    return self.random.duration(0...(self.random.chance(2) ? 13_000 : longest))
  }

  private func note(_ holding: Holding, of path: String) {
    let other = self.table.files.withLock { files in
      defer { files[path, default: LockedFile()].holdings.append(holding) }
      return files[path]?.holdings.last { $0.moments.overlaps(holding.moments) }
    }
    guard let other else { return }
    self.transcript.report("\(holding.holder) and \(other.holder) had the same lock on \(path)", on: path)
  }

  private func note(_ token: UInt64, of path: String, by person: Person) {
    let former = self.table.files.withLock { files in
      let former = files[path]?.lastToken ?? 0
      files[path, default: LockedFile()].lastToken = max(token, former)
      return former
    }
    guard token <= former else { return }
    self.transcript.report("\(person.name) got token \(token) for the lock on \(path) after \(former)", on: path)
  }
}
