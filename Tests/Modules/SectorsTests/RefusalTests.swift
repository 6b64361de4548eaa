// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Sectors

@Suite("A commit refused because of a pending one")
struct RefusalTests {
  @Test("A refusal stands if the pending commit succeeds, and is a conflict if it fails", arguments: [true, false])
  func refusal(isDurable: Bool) async throws {
    let test = try await InProcessCluster()
    let (ann, bob) = (test.domain.ann, test.domain.bob)
    let group = try test.group
    var inode = try await test.makeFile(mode: 0o666)
    var his = inode
    let commit = try his.commit(writing: sector(1), by: bob)
    // Ann removes the permission, but her commit is not durable yet.
    inode.attributes.rules.mode = Mode(truncating: 0o600)
    let closed = try inode.next(.attributes, by: ann)
    let number = inode.fileID.inode
    let pending = PendingChange()
    group.leaderState.withLock {
      $0.inFlight.add(.init(commit: .max, record: closed, nodes: [:], digest: nil, pending: pending), to: number)
    }
    async let judged = group.perform([commit], by: bob.credential)
    pending.complete(isDurable ? .success(.zero) : .failure(.noSpace))
    let refusal = isDurable ? SectorError.permissionDenied : .conflict(inode.fileID, current: 1)
    let outcomes = await judged
    #expect(outcomes.count == 1)
    for outcome in outcomes { #expect(throws: refusal) { try outcome.get() } }
    #expect(try await group.record(inode.fileID)?.version == 1)
    if isDurable { return }
    // A retry finds the old permissions.
    group.leaderState.withLock { $0.inFlight.removeFailed(.max, [number]) }
    try await test.apply(commit, by: bob)
    #expect(try await test.read(his) == [0: sector(1)])
  }
}
