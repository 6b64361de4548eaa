// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Replication
internal import SectorStore
internal import Synchronization
package import Trust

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

extension SectorCluster {
  /// Allocates a generation for a process. Returns the same one for the same claim. Durable on return. Call this only
  /// for processes with the sector service, see ``hostsSectorsAnywhere(_:)``.
  ///
  /// - Parameter claim: 16 bytes.
  /// - Throws: `wrongGeneration` unless this is the root directory's cluster; `limitReached`.
  package func allocateGeneration(claim: [UInt8], for process: TreePath) async throws(SectorError) -> Generation {
    guard self.generation == .root else { throw .wrongGeneration(.root) }
    guard claim.count == SectorLimits.generationClaimByteCount else { throw .invalid(field: "claim") }
    let term = try await self.requireLeadingTerm()
    let key = Self.generationClaimDigest(claim, process)
    // Use a single lock, so that the numbers follow the order of the log.
    let claimed = self.state.withLock { state -> Result<GenerationAllocation, SectorError> in
      do throws(SectorError) { return .success(try self.claimGeneration(key, process, term, &state)) } catch {
        return .failure(error)
      }
    }
    switch try claimed.get() {
    case .stored(let generation): return generation
    case .pending(let claimed):
      self.replica.flush()
      let durable: StoreError?
      do throws(StoreError) {
        _ = try await claimed.pending.waitUntilApplied()
        durable = nil
      } catch {
        durable = error
      }
      self.state.withLock { state in
        // Forget the pending allocation only now, when it is in the store. Otherwise a retry of the claim could get
        // another generation.
        if state.generations.pendingAllocations[key]?.pending === claimed.pending {
          state.generations.pendingAllocations[key] = nil
        }
      }
      if let durable { throw self.error(durable) }
      return claimed.generation
    }
  }

  private enum GenerationAllocation {
    case stored(Generation)
    case pending(GenerationAllocator.PendingAllocation)
  }

  private func claimGeneration(
    _ key: Digest32, _ process: TreePath, _ term: UInt64, _ state: inout State
  ) throws(SectorError) -> GenerationAllocation {
    guard state.term == term else { throw .leadershipLost }
    if let claimed = state.generations.pendingAllocations[key] { return .pending(claimed) }
    let stored: UInt64?
    let count: UInt64
    do throws(StoreError) {
      stored = try Self.storedNumber(self.store, Self.generationClaimFactKey(key))
      let known = try Self.storedNumber(self.store, Self.generationCountFactKey(process)) ?? 0
      count = state.generations.generationCounts[process] ?? known
    } catch {
      throw self.error(error)
    }
    if let stored { return .stored(Generation(stored)) }
    guard count < SectorLimits.generationsPerProcessMax else {
      throw .limitReached("generations", limit: Int(SectorLimits.generationsPerProcessMax))
    }
    let generation = state.generations.nextGeneration
    var change = Change()
    change.facts = [
      Self.fact(Self.nextGenerationFactKey, generation + 1), Self.fact(Self.generationClaimFactKey(key), generation),
      Self.fact(Self.generationCountFactKey(process), count + 1),
      .init(key: Self.generationClaimantFactKey(Generation(generation)), value: process.bytes),
    ]
    let pending: PendingChange
    do throws(StoreError) { pending = try self.replica.propose(change, term: term) } catch { throw self.error(error) }
    let claimed = GenerationAllocator.PendingAllocation(generation: Generation(generation), pending: pending)
    state.generations.nextGeneration = generation + 1
    state.generations.generationCounts[process] = count + 1
    state.generations.pendingAllocations[key] = claimed
    return .pending(claimed)
  }

  /// Throws unless a generation was allocated for this process. Only the root directory's cluster knows this; other
  /// clusters accept any generation.
  func requireAllocated(_ generation: Generation, for process: TreePath) throws(SectorError) {
    guard self.generation == .root else { return }
    let claimant: [UInt8]?
    do throws(StoreError) { claimant = try self.store.fact(Self.generationClaimantFactKey(generation)) } catch {
      throw self.error(error)
    }
    guard claimant == process.bytes else { throw .generationUnknown(generation) }
  }

  /// The next generation to allocate, as the leader sees it or this member has applied it; 0 in all clusters but the
  /// root directory's.
  package var nextGeneration: UInt64 {
    guard self.generation == .root else { return 0 }
    let term = self.replica.readyLeadingTerm
    return self.state.withLock { $0.term == term ? $0.generations.nextGeneration : nil }
      ?? (try? Self.nextGeneration(self.store)) ?? 0
  }

  static func nextGeneration(_ store: SectorStore) throws(StoreError) -> UInt64 {
    max(try self.storedNumber(store, self.nextGenerationFactKey) ?? 0, Generation.root.rawValue + 1)
  }

  private static let nextGenerationFactKey = "superblock.next-generation"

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
