// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Replication
internal import SectorStore
package import Trust

/// Allocates generations, in the root directory's cluster.
package struct GenerationRegistry: Sendable {
  let log: ClusterLog
  let state: LeaderState.Part<GenerationAllocator>

  /// Allocates a generation for a process. Returns the same one for the same claim. Durable on return. Call this only
  /// for processes with the sector service, see ``CallerRoles/hostsSectorsAnywhere(_:)``.
  ///
  /// - Parameters:
  ///   - claim: 16 bytes.
  ///   - former: the generation that the process stores, if a restore has made this cluster forget it.
  /// - Throws: `wrongGeneration` unless this is the root directory's cluster; `limitReached`.
  package func allocateGeneration(claim: [UInt8], for process: TreePath, former: Generation? = nil)
    async throws(SectorError) -> Generation
  {
    guard self.log.generation == .root else { throw .wrongGeneration(.root) }
    guard claim.count == SectorLimits.generationClaimByteCount else { throw .invalid(field: "claim") }
    let term = try await self.log.requireLeadingTerm()
    let key = Self.generationClaimDigest(claim, process)
    // Use a single lock, so that the numbers follow the order of the log.
    let allocation = try self.state.withLock(in: term) { allocator, _ throws(SectorError) in
      try self.claimGeneration(key, process, former, term, &allocator)
    }
    switch allocation {
    case .stored(let generation): return generation
    case .pending(let claimed):
      // Forget the pending allocation only when it is in the store. Otherwise a retry of the claim could get another
      // generation.
      defer {
        self.state.withLock { allocator, _ in
          if allocator.pendingAllocations[key]?.pending === claimed.pending { allocator.pendingAllocations[key] = nil }
        }
      }
      try await self.log.waitUntilDurable(claimed.pending)
      return claimed.generation
    }
  }

  private enum GenerationAllocation {
    case stored(Generation)
    case pending(GenerationAllocator.PendingAllocation)
  }

  private func claimGeneration(
    _ key: Digest32, _ process: TreePath, _ former: Generation?, _ term: UInt64, _ allocator: inout GenerationAllocator
  ) throws(SectorError) -> GenerationAllocation {
    if let claimed = allocator.pendingAllocations[key] { return .pending(claimed) }
    let stored = try self.log.translating(self.log.store.storedNumber(Self.generationClaimFactKey(key)))
    let known = try self.log.translating(self.log.store.storedNumber(Self.generationCountFactKey(process))) ?? 0
    let count = allocator.generationCounts[process] ?? known
    if let stored { return .stored(Generation(stored)) }
    if let former {
      let claimant: [UInt8]? = try self.log.fact(Self.generationClaimantFactKey(former))
      if claimant == process.bytes { return .stored(former) }
      guard former > .root, former.rawValue < allocator.nextGeneration + Self.forgottenGenerationsMax,
        (try? TreePath(parsing: claimant ?? process.bytes))?.parent == process.parent,
        !allocator.pendingAllocations.values.contains(where: { $0.generation == former })
      else { throw .generationUnknown(former) }
    }
    guard count < SectorLimits.generationsPerProcessMax else {
      throw .limitReached("generations", limit: Int(SectorLimits.generationsPerProcessMax))
    }
    let generation: UInt64 = former?.rawValue ?? allocator.nextGeneration
    let next: UInt64 = max(allocator.nextGeneration, generation + 1)
    let facts: [Change.Fact] = [
      Change.Fact(Self.nextGenerationFactKey, number: next),
      Change.Fact(Self.generationClaimFactKey(key), number: generation),
      Change.Fact(Self.generationCountFactKey(process), number: count + 1),
      .init(key: Self.generationClaimantFactKey(Generation(generation)), value: process.bytes),
    ]
    let pending = try self.log.propose(Change(facts: facts), in: term)
    let claimed = GenerationAllocator.PendingAllocation(generation: Generation(generation), pending: pending)
    allocator.nextGeneration = next
    allocator.generationCounts[process] = count + 1
    allocator.pendingAllocations[key] = claimed
    return .pending(claimed)
  }

  /// Throws unless a generation was allocated for this process. Only the root directory's cluster knows this; other
  /// clusters accept any generation.
  func requireAllocated(_ generation: Generation, for process: TreePath) throws(SectorError) {
    guard self.log.generation == .root else { return }
    let claimant = try self.log.fact(Self.generationClaimantFactKey(generation))
    guard claimant == process.bytes else { throw .generationUnknown(generation) }
  }

  /// The next generation to allocate, as the leader sees it or this member has applied it; 0 in all clusters but the
  /// root directory's.
  package var nextGeneration: UInt64 {
    guard self.log.generation == .root else { return 0 }
    let term = self.log.replica.readyLeadingTerm
    return self.state.withLock { allocator, leader in leader.term == term ? allocator.nextGeneration : nil }
      ?? (try? Self.nextGeneration(self.log.store)) ?? 0
  }

  static func nextGeneration(_ store: SectorStore) throws(StoreError) -> UInt64 {
    max(try store.storedNumber(self.nextGenerationFactKey) ?? 0, Generation.root.rawValue + 1)
  }

  /// How far a forgotten generation can be above the next one. Each restore skips some thousands.
  private static let forgottenGenerationsMax: UInt64 = 1_000_000
  static let nextGenerationFactKey = "superblock.next-generation"

  /// The key of the fact that stores the generation allocated for a claim.
  private static func generationClaimFactKey(_ claimDigest: Digest32) -> String { "generation-claim.\(claimDigest)" }

  /// The key of the fact that stores how many generations a process has.
  private static func generationCountFactKey(_ process: TreePath) -> String {
    "generation-claims.\(Digest32(sha256: process.bytes))"
  }

  /// The key of the fact that stores which process a generation was allocated for.
  private static func generationClaimantFactKey(_ generation: Generation) -> String { "generation.\(generation)" }

  private static func generationClaimDigest(_ claim: [UInt8], _ process: TreePath) -> Digest32 {
    // The claim has a fixed length, so different pairs give different bytes.
    Digest32(sha256: claim + process.bytes)
  }
}

/// The leader's state for allocating generations, in the root directory's cluster.
struct GenerationAllocator: Sendable {
  /// The allocation of a generation that is not durable yet.
  struct PendingAllocation: Sendable {
    let generation: Generation
    let pending: PendingChange
  }

  /// The next generation to allocate.
  var nextGeneration: UInt64
  /// Allocations that are not durable yet, by claim.
  var pendingAllocations: [Digest32: PendingAllocation] = [:]
  /// The number of generations that each process has, including stored ones. Only for processes that asked in this
  /// term.
  var generationCounts: [TreePath: UInt64] = [:]

  init(next: UInt64) { self.nextGeneration = next }
}
