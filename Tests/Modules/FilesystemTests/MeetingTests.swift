// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem
@testable import Sectors

@Suite("Operations during other changes")
struct MeetingTests {
  @Test("An operation refused because of a pending change is retried, and succeeds once that change has failed")
  func failedChange() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        // Another service seems to be creating the next version of the root directory.
        var edit = Edit(try await domain.filesystem(group), caller: InProcessDomain.owner)
        try await edit.advanceVersion(.rootDirectory)
        let next = try #require(try edit.sign().records.first)
        let pending = PendingChange()
        pending.complete(.failure(.noSpace))
        group.leaderState.withLock {
          $0.inFlight.add(
            .init(commit: .max, record: next, nodes: [:], digest: nil, pending: pending), to: next.fileID.inode)
        }
        // Each attempt reads the clock. After 16 reads, the change is marked as failed.
        let timesLeft = Mutex(16)
        let filesystem = try await FilesystemParts(
          sectors: group, identity: domain.process.credential, keys: domain.process.keys, pool: domain.pool
        ) {
          let isKnown = timesLeft.withLock { left in
            left -= 1
            return left == 0
          }
          if isKnown { group.leaderState.withLock { $0.inFlight.removeFailed(.max, [next.fileID.inode]) } }
          return presentTime()
        }.core
        let before = try #require(try await group.record(.rootDirectory)).version
        try await filesystem.put("/f", [1])
        #expect(timesLeft.withLock { $0 } <= 0, "It was not refused.")
        #expect(try await filesystem.get("/f") == [1])
        #expect(try await group.record(.rootDirectory)?.version == before.next)
      }
    }
  }

  @Test("An operation is applied once if leadership was lost and regained during its path lookup")
  func regainedLead() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let filesystem = try await domain.filesystem(group)
        let (directory, request) = (path("/d"), filesystem.asOwner)
        var count = 0
        _ = try await filesystem.role.confirmingReads { () async throws(FilesystemError) in
          count += 1
          if count == 1 {
            _ = ReadConfirmation.isConfirmedOrDeferrable(group.log, leadingIn: 1 << 40)
            ReadConfirmation.noteConfirmation(of: group.log)
          }
          return try await filesystem.makeDirectory(
            directory, mode: Mode(truncating: 0o755), parents: false, request)
        }
        #expect(count == 2)
        #expect(try await filesystem.names("/").contains("d"))
      }
    }
  }

  @Test("A write of one message leaves the confirmation of its reads to its commit, and can run again")
  func writeOfOneMessage() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let wasDeferred = Mutex(false)
        let filesystem = try await FilesystemParts(
          sectors: group, identity: domain.process.credential, keys: domain.process.keys, pool: domain.pool
        ) {
          if let reads = ReadConfirmation.currentDeferred, !wasDeferred.withLock({ exchange(&$0, with: true) }) {
            reads.markStale()
          }
          return presentTime()
        }.core
        let sender = RequestSender(process: .init(filesystem), session: [])
        try await sender.stream(["header { path: '/f' write_mode: WRITE_MODE_CREATE } data: 'a' total_byte_count: 1"])
        #expect(wasDeferred.withLock { $0 })
        #expect(try await filesystem.get("/f") == [97])
        await sender.process.end()
      }
    }
  }

  @Test("A call that loses the leader after its commit does not report that nothing was done")
  func leaderLostAfterCommit() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let (directory, request) = (path("/d"), filesystem.asOwner)
      for (commits, expected) in [(false, SectorError.notLeader(nil)), (true, .notServing)] {
        await #expect(throws: FilesystemError.sector(expected)) {
          try await Call.operation(forwarding: .never, client: nil) { () async throws(FilesystemError) in
            if commits {
              _ = try await filesystem.makeDirectory(directory, mode: Mode(truncating: 0o755), parents: false, request)
            }
            throw FilesystemError.sector(.notLeader(nil))
          }
        }
      }
    }
  }

  @Test("A file is opened once if leadership was lost and regained meanwhile")
  func openedTwice() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let process = OpenFilesTests.Process(try await domain.filesystem(group))
        try await process.filesystem.put("/f", [1])
        let file = path("/f")
        var count = 0
        _ = try await process.filesystem.role.confirmingReads { () async throws(FilesystemError) in
          count += 1
          if count == 1 { _ = ReadConfirmation.isConfirmedOrDeferrable(group.log, leadingIn: 1 << 40) }
          return try await process.files.open(file, writes: true, for: InProcessDomain.owner)
        }
        #expect(count == 2)
        #expect(process.files.openingCount == 1)
        await process.end()
      }
    }
  }

  @Test("A commit that the old leader did not apply is checked again before the next leader applies it")
  func handedOn() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let (gate, others, caller) = (Gate(), InProcessVolumes(), domain.process.credential)
        others.set(group.generation, group)
        gate.loseLead()
        let volume = WriteForwardingVolume(
          own: GatedVolume(base: group, gate: gate, caller: caller), remoteVolumes: others,
          directory: (.root, .rootDirectory))
        let before = try #require(try await group.record(.rootDirectory)).version
        var edit = Edit(try await domain.filesystem(group), caller: InProcessDomain.owner)
        try await edit.advanceVersion(.rootDirectory)
        let (commit, term) = (try edit.sign(), try await group.requireLeadingTerm())
        var count = 0
        _ = try await group.confirmingReads { () async throws(SectorError) in
          count += 1
          if count == 1 { #expect(ReadConfirmation.isConfirmedOrDeferrable(group.log, leadingIn: term)) }
          return try await volume.perform(commit, by: caller)
        }
        #expect(count == 2)
        #expect(try await group.record(.rootDirectory)?.version == before.next)
      }
    }
  }

  @Test("A commit with a lost answer is not reported as failed if later changes hide its result")
  func handedOnLate() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let (gate, others, caller) = (Gate(), InProcessVolumes(), domain.process.credential)
        others.set(group.generation, group)
        gate.loseLead()
        let volume = WriteForwardingVolume(
          own: GatedVolume(base: group, gate: gate, caller: caller), remoteVolumes: others,
          directory: (.root, .rootDirectory))
        func commit() async throws -> Commit {
          var edit = Edit(try await domain.filesystem(group), caller: InProcessDomain.owner)
          try await edit.advanceVersion(.rootDirectory)
          return try edit.sign()
        }
        let first = try await commit()
        _ = try await group.perform(first, by: caller)
        _ = try await group.perform(try await commit(), by: caller)
        await #expect(throws: SectorError.leadershipLost) { try await volume.perform(first, by: caller) }
      }
    }
  }

  @Test("Operations that shared a commit with a lost answer are not retried")
  func sharedAnswer() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let (gate, process) = (Gate(), domain.process)
        let gateway = try await FilesystemParts(
          gatewayTo: GatedVolume(base: group, gate: gate, caller: process.credential), signatures: group.signatures,
          identity: process.credential, keys: process.keys, pool: domain.pool, home: nil, volumes: InProcessVolumes(),
          neighbours: RemoteLookups(), now: presentTime
        ).core
        try await gateway.makeDirectory("/first")
        gate.loseAnswers()
        let names = ["a", "b", "c"]
        let turns = gateway.inodes.cachedState(gateway.homeDirectory).changes
        let refusals = await withTaskGroup(of: FilesystemError?.self) { tasks in
          await turns.runExclusively {
            for name in names {
              tasks.addTask {
                do { try await gateway.makeDirectory("/" + name) } catch { return error as? FilesystemError }
                return nil
              }
            }
            // By then all operations wait for their turn.
            try? await Task.sleep(for: .milliseconds(200))
          }
          return await tasks.reduce(into: []) { $0.append($1) }
        }
        #expect(refusals == names.map { _ in .sector(.notServing) })
        gate.open()
        #expect(try await Set(gateway.names("/")).isSuperset(of: names))
      }
    }
  }

  @Test(
    "An upload ends in the directory that has the path at its end",
    arguments: [1, 2 * Upload.bufferByteCount + 1])
  func replacedDirectory(byteCount: Int) async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/d")
      let data = [UInt8](repeating: 7, count: byteCount)
      var upload = try await filesystem.beginUpload(
        path("/d/f"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
      try await upload.append(data)
      try await filesystem.remove("/d")
      try await filesystem.makeDirectory("/d")
      let info = try await upload.finish(modified: nil)
      #expect(info.size == UInt64(byteCount))
      #expect(try await filesystem.get("/d/f") == data)
      // The upload leaves nothing in the old directory.
      #expect(try filesystem.group.store.inodes(flag: .pendingMark).isEmpty)
    }
  }
}
