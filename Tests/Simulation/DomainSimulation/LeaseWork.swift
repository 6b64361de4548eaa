// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization

/// Programs in the mounts poll directories that seldom change, so that leases cover most of their reads.
struct LeaseWork: Sendable {
  let people: [Person]
  let transcript: Transcript
  let random = WorldRandom()
  /// Changes while people work.
  private let shared: QuietDirectory
  /// Each targeted fault has its own directory, because a recall can keep a mount from caching there for a while.
  let forBusyKernel: QuietDirectory
  let forSlowDisks: QuietDirectory
  let forOutage: QuietDirectory

  private static let paths = (1...4).map { "/quiet\($0)" }
  private static let changeCount = 8
  /// The most polls of a mount that ask the domain while people work. They cost as much as other operations.
  private static let uncachedPollsMax = 50

  init(_ people: [Person], _ transcript: Transcript) async throws {
    (self.people, self.transcript) = (people, transcript)
    self.shared = try await QuietDirectory(Self.paths[0], people, transcript)
    self.forBusyKernel = try await QuietDirectory(Self.paths[1], people, transcript)
    self.forSlowDisks = try await QuietDirectory(Self.paths[2], people, transcript)
    self.forOutage = try await QuietDirectory(Self.paths[3], people, transcript)
  }

  static func prepare(_ owner: Client) async throws {
    for path in self.paths { try await QuietDirectory.prepare(path, owner) }
  }

  /// Makes a few changes while the mounts poll.
  func run() async throws {
    try await self.polling(QuietLedger.Read.all, in: self.shared, by: self.shared.readers) {
      for _ in 0..<Self.changeCount {
        try await Task.sleep(for: self.random.duration(50...self.random.element(of: [300, 1200])))
        guard let tree = self.shared.tree else { return }
        let change = self.random.element(of: tree.possibleChanges)
        let person = self.random.element(of: self.people.filter { Self.may($0.role, make: change) })
        try await self.shared.change(change, by: person)
        for reader in self.shared.readers { try await self.shared.poll(Self.read(showing: change, tree), by: reader) }
      }
    }
  }

  /// Reads the final state.
  func check() async throws { try await self.shared.pollAll() }

  private static func may(_ role: Role, make change: QuietTree.Change) -> Bool {
    switch change {
    case .write(let file), .append(let file), .remove(let file):
      file.isInSubdirectory ? role == .owner : role != .anonymous
    case .rename: role != .anonymous
    case .renameSubdirectory, .toggleAccess: role == .owner
    }
  }

  /// A read whose result differs after a change of this tree.
  private static func read(showing change: QuietTree.Change, _ tree: QuietTree) -> QuietLedger.Read {
    switch change {
    case .write(let file), .append(let file), .remove(let file): .stat(tree.path(of: file))
    case .rename(_, let other): .stat([other])
    case .renameSubdirectory, .toggleAccess: .stat(tree.path(of: QuietTree.innerFile))
    }
  }

  /// Runs `body` while each reader repeats these reads in random order. Then waits for their last reads.
  func polling(
    _ reads: [QuietLedger.Read], in directory: QuietDirectory, by readers: [QuietDirectory.Reader],
    during body: () async throws -> Void
  ) async throws {
    // Cancellation would make the last reads fail.
    let end = End()
    try await withThrowingTaskGroup(of: Void.self) { group in
      for reader in readers {
        group.addTask {
          var uncachedCount = 0
          while !end.isReached.load(ordering: .relaxed), uncachedCount < Self.uncachedPollsMax {
            let isCached = try await directory.poll(self.random.element(of: reads), by: reader)
            if !isCached { uncachedCount += 1 }
            try await Task.sleep(for: self.random.duration(isCached ? 5...60 : 40...150))
          }
        }
      }
      try await body()
      end.isReached.store(true, ordering: .relaxed)
      try await group.waitForAll()
    }
  }

  private final class End: Sendable {
    let isReached = Atomic(false)
  }
}
