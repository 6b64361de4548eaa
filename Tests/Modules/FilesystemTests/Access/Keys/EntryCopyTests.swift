// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Synchronization
import Testing
import Trust

@testable import Filesystem

@Suite("Copies of a site's top-level entries", .timeLimit(.minutes(15)))
struct EntryCopyTests {
  /// Changes an entry without its inode, as a restore of the parent does.
  private static func change(_ name: String, in site: DelegatedSite, _ body: (inout DirectoryEntry) throws -> Void)
    async throws
  {
    let core: Filesystem = try await site.anotherSiteFilesystem()
    let (home, name): (InodeState, PathComponent) = (core.homeDirectory, try PathComponent(name))
    var edit: Edit = Edit(core, caller: .principal(core.identity.path))
    try await edit.openDirectory(home)
    guard var entry = try await edit.entry(name, in: home) else { throw FilesystemError.notFound }
    try body(&entry)
    try await edit.replaceEntries([name], by: entry, in: home)
    _ = try await core.commit(&edit)
  }

  @Test("A call repairs a wrong key, also one of the right epoch", arguments: [1, 2] as [UInt32])
  func wrongKey(epoch: UInt32) async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.put("/site/file", [1])
      try await Self.change("file", in: site) { $0.key = .random(epoch: epoch) }
      let restarted: Filesystem = try await site.anotherSiteFilesystem()
      #expect(try await restarted.get("/site/file") == [1])
    }
  }

  @Test("A scan brings back names, and displaces no file")
  func names() async throws {
    try await DelegatedSite.with { site in
      let core: Filesystem = site.siteFilesystem
      let first: FileID = try await core.put("/site/a", [1]).fileID
      try await core.put("/site/b", [2])
      try await Self.change("a", in: site) { $0.name = try PathComponent("former") }
      try await Self.change("b", in: site) {
        $0.fileID = FileID(generation: first.generation, inode: InodeNumber(99_999))
      }
      let restarted: Filesystem = try await site.anotherSiteFilesystem()
      try await restarted.put("/site/a", [3])

      var scan: SiteEntryScan = SiteEntryScan(restarted)
      let report: SiteEntryScan.Report = try await scan.run()
      #expect(report.repairedCount == 2 && report.problems.isEmpty)
      #expect(try await restarted.get("/site/a.restored-\(first.inode.rawValue)") == [1])
      #expect(try await restarted.get("/site/b") == [2])
      #expect(try await restarted.get("/site/a") == [3])
    }
  }

  @Test("An outdated name in the trash deletes nothing", arguments: ["/site/a", "/site/a/file"])
  func outdatedTrashName(file: String) async throws {
    try await DelegatedSite.with { site in
      if file != "/site/a" { try await site.siteFilesystem.makeDirectory("/site/a") }
      try await site.siteFilesystem.put(file, [1])
      let name: PathComponent = try PathComponent(".trash-1798622484906-2592000-4845251-a")
      try await Self.change("a", in: site) { $0.name = name }
      let core: Filesystem = try await site.anotherSiteFilesystem()
      let item: DirectoryEntry? = try await core.newestEntry(name, in: core.homeDirectory)?.entry
      let deleter: TrashDeleter = TrashDeleter(filesystem: core, needsLeadership: false)
      let isDeleted: Bool = try await deleter.delete(try #require(item), from: core.homeDirectory)
      #expect(!isDeleted)
      #expect(try await core.get(file) == [1])
    }
  }

  @Test("Cleanup deletes a marked file without a name, unless the parent was restored", arguments: [false, true])
  func interruptedChange(isRestored: Bool) async throws {
    try await DelegatedSite.with { site in
      let file: FileID = try await site.siteFilesystem.put("/site/a", [1]).fileID
      _ = try await site.siteFilesystem.put("/site/b", [2])
      site.rootGate.loseAnswers()
      _ = try? await site.siteFilesystem.move("/site/b", to: "/site/a")
      site.rootGate.open()
      #expect(try site.markedCount == 2)
      if isRestored { site.rootGate.termOffset.withLock { $0 = 1 << 32 } }
      let core: Filesystem = try await site.anotherSiteFilesystem()
      await core.reconcileMarkWithRetries(file, in: core.homeDirectory, mayDeleteNameless: true)
      var scan: SiteEntryScan = SiteEntryScan(core)
      for _ in 0..<2 { _ = try await scan.run() }
      #expect(try await core.get("/site/a") == (isRestored ? [1] : [2]))
      #expect(try await (core.newestRecord(file) != nil) == isRestored)
      if isRestored { #expect(try await core.get("/site/b") == [2]) }
    }
  }

  @Test("A rekey finishes although the site has lost a named file")
  func rekey() async throws {
    try await DelegatedSite.with { site in
      let root: Filesystem = site.rootFilesystem
      try await site.siteFilesystem.put("/site/file", [1])
      let lost: FileID = FileID(generation: DelegatedSite.generation, inode: InodeNumber(99_999))
      try await Self.change("file", in: site) { $0.fileID = lost }
      let task: TaskProgress = try await root.rekey(DelegatedSite.path, root.asOwner).task
      #expect(try await root.rekey(task.record, task) == "")
    }
  }

  @Test("A rekey waits for a site to repair a key, and reports the file only after that")
  func rekeyBeforeRepair() async throws {
    try await DelegatedSite.with { site in
      let (root, core) = (site.rootFilesystem, site.siteFilesystem)
      let record = try #require(try await core.newestRecord(core.put("/site/file", [1]).fileID))
      // A restored node has new keys, and cannot open the copy.
      var links = record.links.part
      links.entryCopy = nil
      var edit = Edit(core, of: [Edit.RecordDraft(record).changing(links, actingFor: nil)])
      _ = try await core.commit(&edit)
      try await Self.change("file", in: site) { $0.key = .random(epoch: 2) }
      let task = try await root.rekey(DelegatedSite.path, root.asOwner).task
      await #expect(throws: FilesystemError.contended) { try await root.rekey(task.record, task) }
      task.updateRekeyMemory { $0.endOfKeyRepairs = 0 }
      let problem: String = try await root.rekey(task.record, task)
      #expect(problem.contains("keeps its old key"))

      // A later rekey of the same file completes this task, but not one with a problem of another kind.
      func rekeyRecord(_ file: FileID) -> TaskRecord {
        TaskRecord(kind: .rekey, path: DelegatedSite.path, file: file, started: 1)
      }
      root.tasks.end(task, .finished, problem)
      root.tasks.end(root.tasks.note(rekeyRecord(task.record.file)), .finished, "/ann may keep keys")
      #expect(root.tasks.incompleteTasks(repeatedBy: rekeyRecord(task.record.file)).map(\.record) == [task.record])
      #expect(root.tasks.incompleteTasks(repeatedBy: rekeyRecord(record.fileID)).isEmpty)
    }
  }

  @Test(
    "A scan removes the name of a missing file only from the trash",
    arguments: ["lost", ".trash-1798622484906-2592000-4845251-v"])
  func dangling(name: String) async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.put("/site/a", [1])
      let component: PathComponent = try PathComponent(name)
      try await Self.change("a", in: site) {
        $0.name = component
        $0.fileID = FileID(generation: DelegatedSite.generation, inode: InodeNumber(99_999))
      }
      let core: Filesystem = try await site.anotherSiteFilesystem()
      var scan: SiteEntryScan = SiteEntryScan(core)
      _ = try await scan.run()
      let entry: DirectoryEntry? = try await core.newestEntry(component, in: core.homeDirectory)?.entry
      #expect((entry != nil) == (name == "lost"))
    }
  }

  @Test("A drain after a restore of the parent brings back later names", arguments: [false, true], [false, true])
  func drain(isRetired: Bool, hasBegun: Bool) async throws {
    try await DelegatedSite.with { site in
      let staging = DrainStaging(drains: site.rootFilesystem.parts.drains, drainedDirectory: try await site.directory)
      if hasBegun { _ = try await staging.findOrMake() }
      try await site.siteFilesystem.put("/site/late", [1])
      try await Self.change("late", in: site) {
        $0.name = try PathComponent(isRetired ? "removed" : "late")
        $0.fileID = FileID(generation: DelegatedSite.generation, inode: InodeNumber(99_999))
      }
      if isRetired {
        try await site.site.setFreeze(.frozen, by: path("/node1"))
        try await site.site.setFreeze(.retired, by: path("/node1"))
      }
      try await site.drain()
      #expect(try await site.rootFilesystem.get("/site/late") == [1])
    }
  }

  /// Takes a file's name away, and its copy from the parent's node, as a restore with new keys does.
  private static func hide(_ name: String, in site: DelegatedSite, keepsCopy: Bool) async throws {
    let core = try await site.anotherSiteFilesystem()
    let entry = try #require(try await core.newestEntry(PathComponent(name), in: core.homeDirectory)?.entry)
    let record = try #require(try await core.newestRecord(entry.fileID))
    let home = try #require(try await core.newestRecord(core.home.fileID))
    let key = try #require(entry.key)
    let sealer = EntryCopy.Sealer(for: EntryCopy.Readers(way: [home, home]), in: core.identity.domain)
    var links = record.links.part
    links.entryCopy = keepsCopy ? sealer.copy(name: entry.name, key: key, of: record) : nil
    var sealing = Edit(core, of: [Edit.RecordDraft(record).changing(links, actingFor: nil)])
    _ = try await core.commit(&sealing)
    var removal = Edit(core, caller: .principal(core.identity.path))
    try await removal.openDirectory(core.homeDirectory)
    try await removal.replaceEntries([entry.name], by: nil, in: core.homeDirectory)
    _ = try await core.commit(&removal)
  }

  @Test("A drain is refused until hidden files are back, also if it had begun", arguments: [false, true])
  func drainWithHiddenFile(hasBegun: Bool) async throws {
    try await DelegatedSite.with { site in
      let root = site.rootFilesystem
      let staging = DrainStaging(drains: root.parts.drains, drainedDirectory: try await site.directory)
      if hasBegun { _ = try await staging.findOrMake() }
      try await site.siteFilesystem.put("/site/late", [1])
      try await Self.hide("late", in: site, keepsCopy: true)
      let refusal = FilesystemError.drainRefused(.hasHiddenFiles)
      await #expect(throws: refusal) { _ = try await root.beginDrain(DelegatedSite.path, for: InProcessDomain.owner) }
      await #expect(throws: refusal) { _ = try await site.drain() }
      #expect(site.site.freeze == .open)
      #expect(try await (staging.find() != nil) == hasBegun)

      var scan = SiteEntryScan(try await site.anotherSiteFilesystem())
      _ = try await scan.run()
      try await site.drain()
      #expect(try await root.get("/site/late") == [1])
    }
  }

  @Test("A repeated drain of a retired site is refused while files are hidden")
  func repeatedDrainWithHiddenFile() async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.put("/site/late", [1])
      try await Self.hide("late", in: site, keepsCopy: true)
      try await site.site.setFreeze(.frozen, by: path("/node1"))
      try await site.site.setFreeze(.retired, by: path("/node1"))
      await #expect(throws: FilesystemError.drainRefused(.hasHiddenFiles)) { _ = try await site.drain() }
    }
  }

  @Test("A drain reports a file that no key can bring back, and finishes")
  func drainWithLostFile() async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.put("/site/late", [1])
      try await Self.hide("late", in: site, keepsCopy: false)
      let progress = try await site.progress()
      let problem = try await site.rootFilesystem.drain(DelegatedSite.path, progress.record.file, from: nil, progress)
      #expect(problem.contains("1 of the files"))
      #expect(site.site.freeze == .retired)
    }
  }

  @Test("Keys above a cut-off site open no copy", arguments: [false, true])
  func readers(isCutOff: Bool) async throws {
    try await DelegatedSite.with { site in
      let (root, core): (Filesystem, Filesystem) = (site.rootFilesystem, site.siteFilesystem)
      if isCutOff { _ = try await root.parts.grants.cutOff(DelegatedSite.path, true, root.asOwner) }
      let file: FileID = try await core.put("/site/file", [1]).fileID
      let record: InodeRecord? = try await core.newestRecord(file)
      let own: DirectoryEntry? = record?.copiedEntry(for: core.agreementKey, in: core.identity.domain)
      let above: DirectoryEntry? = record?.copiedEntry(for: root.agreementKey, in: core.identity.domain)
      #expect(own?.name.description == "file")
      #expect((above == nil) == isCutOff)
    }
  }
}
