// SPDX-License-Identifier: Apache-2.0

import TestClusters
import Testing

@testable import Sectors

@Suite("Confirming reads once per operation")
struct ReadConfirmationTests {
  @Test("One confirmation covers all reads of an operation, of one cluster, until newer state is learned")
  func confirmation() async throws {
    let (group, other) = (try await InProcessCluster(), try await InProcessCluster())
    let (sectors, others) = (try group.group, try other.group)
    await ReadConfirmation.groupReads {
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7))
      ReadConfirmation.noteConfirmation(of: sectors.log)
      #expect(ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: nil))
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(others.log, leadingIn: nil))
      await ReadConfirmation.groupReads {
        #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7))
      }
      ReadConfirmation.requireNewConfirmation()
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7))
    }
    ReadConfirmation.noteConfirmation(of: sectors.log)
    #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7))
  }

  private func end(
    _ sectors: SectorCluster, owing unconfirmedTerm: UInt64? = nil, _ body: () async throws(Never) -> Void
  ) async -> ReadConfirmation.ReadState {
    await ReadConfirmation.deferringConfirmation(sectors.log, owing: unconfirmedTerm, body).state
  }

  @Test("A leader reads without confirmation, but records its term, and a changed term makes reads stale")
  func unconfirmedTerm() async throws {
    let group = try await InProcessCluster()
    let sectors = try group.group
    let unconfirmed = ReadConfirmation.ReadState.unconfirmed(ObjectIdentifier(sectors.log), term: 7)
    #expect(await self.end(sectors) {} == .unread)
    // A follower confirms at once.
    let asked = await self.end(sectors) {
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: nil))
    }
    #expect(asked == .unread)
    let kept = await self.end(sectors) {
      #expect(ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7))
      await ReadConfirmation.groupReads { #expect(ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7)) }
      ReadConfirmation.requireNewConfirmation()
      #expect(ReadConfirmation.currentDeferred?.unconfirmedTerm == 7)
    }
    #expect(kept == unconfirmed)
    let lost = await self.end(sectors) {
      #expect(ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7))
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 8))
      // A later confirmation does not cover earlier reads.
      ReadConfirmation.noteConfirmation(of: sectors.log)
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 8))
    }
    #expect(lost == .stale)
  }

  @Test("A commit in the same term confirms earlier reads, and none is allowed in another term")
  func commit() async throws {
    let group = try await InProcessCluster()
    let sectors = try group.group
    let committed = await self.end(sectors, owing: 7) {
      #expect(ReadConfirmation.permitsCommit(to: sectors.log, in: 7))
      ReadConfirmation.noteCommit(to: sectors.log, confirmsReads: true)
      #expect(ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: nil))
      #expect(ReadConfirmation.currentDeferred == nil)
    }
    #expect(committed == .confirmed(ObjectIdentifier(sectors.log)))
    // An uncertain commit must not be repeated, and confirms nothing.
    let uncertain = await self.end(sectors, owing: 7) {
      ReadConfirmation.noteCommit(to: sectors.log, confirmsReads: false)
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7))
    }
    #expect(uncertain == .unread)
    let refused = await self.end(sectors, owing: 7) {
      #expect(!ReadConfirmation.permitsCommit(to: sectors.log, in: 9))
      #expect(!ReadConfirmation.permitsCommit(to: sectors.log, in: 7))
    }
    #expect(refused == .stale)
  }

  @Test("A confirmation ends with the operation, even for tasks that continue")
  func end() async throws {
    let group = try await InProcessCluster()
    let sectors = try group.group
    let (signal, end) = AsyncStream<Never>.makeStream()
    let (task, _) = await ReadConfirmation.deferringConfirmation(sectors.log, owing: 7) { () async throws(Never) in
      Task {
        for await _ in signal {}
        return ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7)
      }
    }
    end.finish()
    #expect(await task.get().value == false)
  }

  @Test("An operation with stale reads is retried, unless it may have committed")
  func again() async throws {
    let group = try await InProcessCluster()
    let sectors = try group.group
    var count = 0
    await sectors.confirmingReads {
      count += 1
      // As if the group had changed its leader since.
      if count == 1 { _ = ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 1 << 40) }
    }
    #expect(count == 2)
    count = 0
    await sectors.confirmingReads {
      count += 1
      _ = ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 1 << 40)
      ReadConfirmation.noteCommit(to: sectors.log, confirmsReads: false)
    }
    #expect(count == 1)
  }

  @Test("Stale reads block calls to other clusters, and after such a call the operation is not retried")
  func elsewhere() async throws {
    let group = try await InProcessCluster()
    let sectors = try group.group
    let stale = await self.end(sectors, owing: 1 << 40) {
      // The second attempt fails, too.
      for _ in 0..<2 { await #expect(throws: SectorError.busy) { try await ReadConfirmation.confirm() } }
      #expect(ReadConfirmation.currentDeferred?.hasPossiblyStaleReads == true)
    }
    #expect(stale == .stale)
    let term = try await sectors.requireLeadingTerm()
    let settled = await self.end(sectors, owing: term) {
      await #expect(throws: Never.self) { try await ReadConfirmation.confirm() }
      #expect(ReadConfirmation.currentDeferred == nil)
    }
    #expect(settled == .unread)
    var count = 0
    try await sectors.confirmingReads { () async throws(SectorError) in
      count += 1
      // As on a follower that forwards a change to the leader, and must then see it.
      ReadConfirmation.noteConfirmation(of: sectors.log)
      try await ReadConfirmation.confirm()
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 1 << 40))
    }
    #expect(count == 1)
  }

  @Test(
    "A batch uses the confirmations of its operations only if all have one, and no commit was forwarded since",
    arguments: [(false, false), (true, false), (false, true)])
  func sharedConfirmation(hasForwarded: Bool, hasUnconfirmedOperation: Bool) async throws {
    let group = try await InProcessCluster()
    let sectors = try group.group
    await sectors.confirmingReads {
      ReadConfirmation.noteConfirmation(of: sectors.log)
      if hasForwarded { sectors.noteForwardedCommit() }
      let groups = [ReadConfirmation.currentDeferred] + (hasUnconfirmedOperation ? [nil] : [])
      let isConfirmed = await sectors.confirmingReads(for: groups) {
        ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: nil)
      }
      #expect(isConfirmed == !(hasForwarded || hasUnconfirmedOperation))
    }
  }

  @Test("A leader's single confirmation ends with its term, and with news from elsewhere", arguments: [false, true])
  func confirmedLeadership(actsElsewhere: Bool) async throws {
    let group = try await InProcessCluster()
    let sectors = try group.group
    let term = try await sectors.requireLeadingTerm()
    try await sectors.confirmingLeadershipOnce { () async throws in
      #expect(ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: term))
      ReadConfirmation.noteConfirmation(of: sectors.log)
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: nil))
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: term + 1))
      if actsElsewhere { try await ReadConfirmation.confirm() } else { ReadConfirmation.requireNewConfirmation() }
      ReadConfirmation.noteConfirmation(of: sectors.log)
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: term))
    }
  }

  @Test("Work done for an operation that has not read yet is retried without the operation itself")
  func behalf() async throws {
    let group = try await InProcessCluster()
    let sectors = try group.group
    var count = 0
    await sectors.confirmingReads {
      count += 1
      guard let moment = ReadConfirmation.currentDeferred else {
        Issue.record("It confirms each read.")
        return
      }
      var attempts = 0
      await sectors.confirmingReads(for: [moment]) {
        attempts += 1
        // The second attempt does not use the confirmation of the outer operation.
        if attempts == 2 { #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 7)) }
        _ = ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 1 << 40)
      }
      #expect(attempts == 2)
      #expect(!ReadConfirmation.isConfirmedOrDeferrable(sectors.log, leadingIn: 1 << 40))
    }
    #expect(count == 1)
  }
}
