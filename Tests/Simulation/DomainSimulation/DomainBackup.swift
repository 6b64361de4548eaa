// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization

/// A backup that is made while people work. At the end of the world, the domain loses its disks, and is restored.
/// Then `btrpc backup get` copies single files out of the backup.
final class DomainBackup: DomainChange {
  private let cluster: SimulatedCluster
  private let supervisor: Supervisor
  private let owner: Person
  private let people: [Person]
  private let promises: PromiseWork
  private let transcript: Transcript
  private let random = WorldRandom()
  /// The moments whose state the backup may have; nil if there is no backup.
  private let period = Mutex<ClosedRange<UInt64>?>(nil)

  private static let path = "backup"
  private static let attemptsMax = 3
  private static let copiedFilesMax = 2
  private static let timeout = Duration.seconds(100)
  /// A backup that takes less time is current: a member tries for 5 seconds to catch up before it sends stale data.
  private static let currentBackupDuration = Duration.seconds(4)
  /// Enough for a checkpoint without faults.
  private static let checkpointDuration = Duration.seconds(1)

  init(_ cluster: SimulatedCluster, _ supervisor: Supervisor, _ people: [Person], _ transcript: Transcript) {
    (self.cluster, self.supervisor, self.transcript) = (cluster, supervisor, transcript)
    self.owner = Person.first(.owner, among: people)
    self.people = people
    self.promises = PromiseWork(in: "/mixed-before-backup", people, transcript)
  }

  /// Makes each member write a checkpoint. Call this before work and faults begin.
  ///
  /// A stale backup can be as old as a member's last checkpoint, and the history does not include the warm-up.
  func prepare() async throws {
    try await self.promises.run()
    let recovery = RecoveryCheck(owner: self.owner, transcript: self.transcript)
    try await recovery.causeCheckpoints(byAdding: "newcomer-before-backup")
    await recovery.waitForHealth()
    await WorldTime.pass(Self.checkpointDuration)
  }

  func run(during work: Workload, hasFaults _: Bool) async throws {
    // An interrupted backup is not retried by the client.
    for _ in 0..<Self.attemptsMax where self.period.withLock({ $0 }) == nil {
      await WorldTime.pass(self.random.duration(0...1000))
      try await self.makeBackup(during: work)
    }
  }

  private func makeBackup(during work: Workload) async throws {
    try await self.transcript.attempt("make a backup", on: "cluster", by: self.owner) {
      let (request, began) = (work.moment, WorldTime.now)
      let backup = Task { _ = try await self.owner.client.cluster.backup(toFile: Self.path) }
      let alarm = Task {
        try await Task.sleep(for: Self.timeout)
        backup.cancel()
      }
      defer { alarm.cancel() }
      do { try await backup.value } catch is CancellationError {
        return self.transcript.report("the backup has not ended after \(Self.timeout)", on: "cluster")
      }
      let isCurrent = WorldTime.now - began < Self.currentBackupDuration
      let period = (isCurrent ? request : 0)...work.moment
      self.period.withLock { $0 = period }
    }
  }

  /// Restores the backup, if there is one, and notes all files in it.
  func check(after work: Workload) async throws {
    // A backup can name a process that was removed later.
    guard let period = self.period.withLock({ $0 }), self.cluster.canGrow else { return }
    let event = self.transcript.begin("lose the disks, and restore the backup", by: "check", on: "cluster")
    try await self.supervisor.restartAll {
      // Without its data, a process joins the restored one. With its data, it needs a rejoin.
      for member in 0..<SimulatedCluster.memberCount where member == 0 || self.random.chance(50) {
        self.cluster.emptyStore(of: member)
      }
      try self.cluster.restore(0, from: Self.path)
    }
    try await Person.withNewClient(of: self.owner) { owner in
      await RecoveryCheck(owner: owner, transcript: self.transcript).waitForHealth()
      try await self.transcript.attempt("use the restored domain", on: "cluster", by: owner) {
        let files = try await work.noteFormerFiles(owner, during: period)
        try await owner.client.makeDirectory("/restored")
        var random = self.random
        let chosen = files.sorted { $0.key.description < $1.key.description }.shuffled(using: &random)
        for (file, values) in chosen.prefix(Self.copiedFilesMax) { try await self.get(file, expecting: values) }
      }
      try await Person.withNewClient(of: Person.first(.resident, among: self.people)) { resident in
        try await Person.withNewClient(of: Person.first(.guest, among: self.people)) { guest in
          try await self.promises.check(by: [owner, resident, guest])
        }
      }
    }
    self.transcript.end(event)
  }

  /// Copies a file out of the backup.
  ///
  /// - Parameter values: its content in the restored domain. The workload checks that the file once had this content.
  private func get(_ file: TreeModel.FilePath, expecting values: [UInt64]) async throws {
    let copy = "copy" + file.description.replacing("/", with: "-")
    let event = self.transcript.begin("get \(file) from the backup", by: self.owner.name, on: "cluster")
    defer { self.transcript.end(event) }
    let program = try self.cluster.startClient(["backup", "get", Self.path, file.description, copy], name: "get")
    await self.transcript.expect("btrpc backup get ends", within: Self.timeout) { program.hasEnded }
    guard program.status == 0 else {
      return self.transcript.report("\(file) was not copied from the backup: \(try text(of: "get.err"))", on: "cluster")
    }
    let bytes = try contents(of: copy)
    guard FileRecord.values(in: bytes) != values else { return }
    self.transcript.report("the \(bytes.count) bytes of \(file) from the backup are not \(values)", on: "cluster")
  }
}
