// SPDX-License-Identifier: Apache-2.0

import GRPCProtobuf
import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("The table of background tasks")
struct TaskTableTests {
  private func record(
    _ number: Int, of principal: String?, removing holder: String? = nil, started: Int64 = 1
  ) -> TaskRecord {
    TaskRecord(
      kind: .rekey, path: path("/d\(number)"), file: FileID(generation: .root, inode: InodeNumber(UInt64(number + 1))),
      holder: holder.map { TaskRecord.RevokedPrincipal(principal: path($0), keyID: nil) }, started: started,
      taskOwner: principal.map { TaskQuotaOwner(path($0)) })
  }

  /// Adds tasks of one principal until no more are accepted.
  private func fill(_ table: TaskTable, _ principal: String, _ room: TaskTable.TaskQuota = .share) -> Int {
    for number in 0... {
      let record = self.record(number, of: principal)
      guard table.reserve(record, room) else { return number }
      _ = table.note(record)
    }
    return 0
  }

  @Test("Stored tasks name their principal in a way that the first release accepts")
  func stored() throws {
    let record = self.record(1, of: "/ann")
    let read = try TaskRecord(id: record.id, bytes: record.bytes)
    #expect(read == record && read.quotaOwner == TaskQuotaOwner(path("/ann")))
    #expect(record.id.utf8.count == 32 && record.id.allSatisfy { $0.isHexDigit && !$0.isUppercase })
    #expect(record.id != self.record(1, of: "/ann").id)
    #expect(record.quotaOwner != self.record(1, of: "/bob").quotaOwner)
    let (principal, key) = (path("/ann"), PrincipalKeys().agreement.publicKey)
    let holder = TaskRecord.RevokedPrincipal(principal: principal, keyID: Digest32(sha256: [1]), successor: key)
    let renewal = TaskRecord(kind: .rekey, path: path("/"), file: .rootDirectory, holder: holder, started: 1)
    let readHolder = try TaskRecord(id: renewal.id, bytes: renewal.bytes).revokedPrincipal
    #expect(readHolder == holder && holder.isSuperseded(by: key))
    #expect(!holder.isSuperseded(by: PrincipalKeys().agreement.publicKey))
    // Tasks of the first release name no principal.
    #expect(self.record(1, of: nil).quotaOwner != self.record(2, of: nil).quotaOwner)
    let removals = ["/people/ann", "/people/bob", "/ann"].map { self.record(1, of: nil, removing: $0).quotaOwner }
    #expect(removals[0] == removals[1] && removals[1] != removals[2])
  }

  @Test("A principal leaves space for tasks of others, for revocations, and for the owner")
  func room() {
    let table = TaskTable()
    #expect(self.fill(table, "/ann") == 112)
    #expect(self.fill(table, "/ann", .shareAndReserve) == 0)
    #expect(self.fill(table, "/bob") == 56)
    for number in 0..<200 { _ = self.fill(table, "/p\(number)") }
    #expect(table.unfinishedTasks.count == 224)
    #expect(!table.reserve(self.record(0, of: "/cid"), .share))
    #expect(table.reserve(self.record(0, of: "/cid"), .shareAndReserve))
    #expect(self.fill(table, "/owner", .any) == 31)
    #expect(!table.reserve(self.record(0, of: "/owner"), .any))
    #expect(table.reserve(self.record(0, of: nil, removing: "/people/ann"), .unlimited))
  }

  @Test("Tasks that could not be stored use no space")
  func givenUp() {
    let table = TaskTable()
    for number in 0..<1_000 {
      let record = self.record(number, of: "/ann")
      #expect(table.reserve(record, .share))
      table.releaseReservation(record)
    }
  }

  @Test("A task does not start before the call that stores it has prepared it")
  func prepared() {
    let table: TaskTable = TaskTable()
    let record: TaskRecord = self.record(1, of: nil, removing: "/ann")
    #expect(table.reserve(record, .unlimited))
    table.noteLoaded(record)
    #expect(table.startNext() == nil)
    let task: TaskProgress = table.note(record) { $0.stop() }
    #expect(table.startNext() == nil)
    task.resume()
    #expect(table.startNext()?.record == record)
  }

  @Test("Principals take turns, revocations go first, and the number of running tasks is limited")
  func turns() throws {
    let table = TaskTable()
    table.setPreferredOwners([TaskQuotaOwner(path("/owner"))])
    for number in 0..<100 { _ = table.note(self.record(number, of: "/ann", started: Int64(number))) }
    var running: [TaskProgress] = []
    while let task = table.startNext() { running.append(task) }
    #expect(running.count == 7)
    #expect(running.map(\.record.started) == Array(0..<7))
    // Later principals do not wait for all of Ann's tasks.
    for (number, principal) in ["/bob", "/cid", "/owner"].enumerated() {
      _ = table.note(self.record(200 + number, of: principal, started: 1_000))
    }
    _ = table.note(self.record(300, of: nil, removing: "/people/eve", started: 2_000))
    let next = (0..<4).map { _ in table.startNext()?.record }
    #expect(next[0]?.quotaOwner == TaskQuotaOwner(path("/owner")))
    #expect(next[1]?.revokedPrincipal?.principal == path("/people/eve"))
    #expect(Set(next[2...].map { $0?.quotaOwner }) == [TaskQuotaOwner(path("/bob")), TaskQuotaOwner(path("/cid"))])
    #expect(table.startNext() == nil)
    // When one task ends, Ann's continue.
    table.end(running[0], .finished, "")
    while let task = table.startNext() { running.append(task) }
    #expect(table.unfinishedTasks.count { $0.figures.state == .running } <= TaskTable.runningMax)
    for task in table.unfinishedTasks where task.figures.state == .running { table.end(task, .finished, "") }
    #expect(table.startNext()?.record.quotaOwner == TaskQuotaOwner(path("/ann")))
  }
}

@Suite("Background tasks of one principal", .timeLimit(.minutes(10)))
struct TaskShareTests {
  @Test("A principal with too many tasks is told of the limit, and does not keep others from revoking keys")
  func revoking() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let (ann, bob) = (path("/ann"), path("/bob"))
      for person in [ann, bob] { try await filesystem.add(domain.principal(.user, "\(person)")) }
      func make(_ name: String, of owner: TreePath) async throws {
        try await filesystem.makeDirectory(name)
        _ = try await filesystem.grantPermission(
          path(name), to: .principal(bob), .read, withKey: true, filesystem.asOwner)
        if owner == ann {
          var change = AttributeChange()
          change.owner = ann
          _ = try await filesystem.setAttributes(path(name), follow: false, change, filesystem.asOwner)
        }
      }
      for name in ["/hers", "/secret"] { try await make(name, of: name == "/hers" ? ann : path("/owner")) }
      // No service runs the tasks in this test.
      var count = 0
      while count < TaskTable.countMax {
        let file = FileID(generation: .root, inode: InodeNumber(UInt64(1_000_000 + count)))
        do { _ = try await filesystem.beginTask(.rekey, path("/d"), file, for: .principal(ann)) } catch { break }
        count += 1
      }
      #expect(count == 112)
      let asAnn = OperationContext(caller: .principal(ann))
      let error = await #expect(throws: FilesystemError.self) { try await filesystem.rekey(path("/hers"), asAnn) }
      #expect(error?.status.message.contains("limit") == true)
      // Her revocation is accepted nevertheless, as part of one task for the whole tree.
      let hers = try await filesystem.revoke(path("/hers"), from: .principal(bob), asAnn)
      #expect(hers.task?.record.file == .rootDirectory)
      let owners = try await filesystem.revoke(path("/secret"), from: .principal(bob), filesystem.asOwner)
      #expect(owners.task?.record.file == owners.info.fileID)
      for info in [hers.info, owners.info] {
        let record = try #require(try await filesystem.newestRecord(info.fileID))
        #expect(!record.attributes.part.readcaps.contains { $0.principal == bob })
      }
      // That task does the same as her own would have done.
      let task = try #require(hers.task)
      #expect(try await filesystem.rekey(task.record, task) == "")
      #expect(try await filesystem.newestRecord(hers.info.fileID)?.content.part.earlierKeys.isEmpty == true)
      // Removing a principal that has the key is accepted, too.
      try await filesystem.removeCredential("/bob")
      #expect(filesystem.tasks.unfinishedTasks.contains { $0.record.revokedPrincipal?.principal == bob })
    }
  }
}
