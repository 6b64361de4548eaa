// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Backups
@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("Files in backups", .timeLimit(.minutes(15)))
struct BackupTreeTests {
  /// The root directory has this inode.
  private static let root: UInt64 = 2

  private let scratch: Scratch
  private let domain: TestDomain
  private let store: SealedStore
  private let owner = PrincipalKeys()
  private let ann = PrincipalKeys()
  private let key = FileKey.random()

  init() throws {
    self.scratch = try Scratch()
    self.domain = try TestDomain()
    self.store = try SealedStore(of: self.domain)
  }

  private func reader(_ path: String, _ keys: PrincipalKeys) -> SealedStore.Reader {
    SealedStore.Reader(path: path, key: keys.agreement.publicKey)
  }

  private func entry(
    _ name: String, _ inode: UInt64, _ type: Inodes.FileType, _ key: FileKey?, in store: SealedStore? = nil
  ) throws -> Inodes.DirectoryEntry {
    Inodes.DirectoryEntry(
      name: try PathComponent(name), fileID: (store ?? self.store).file(inode), type: type, key: key)
  }

  private func putRoot(_ entries: [Inodes.DirectoryEntry]) throws {
    try self.store.put(Self.root, entries: entries, key: self.key, readers: [self.reader("/owner", self.owner)])
  }

  /// The backups, each once as a single file and once in a store.
  private func stored(_ backups: [TestBackup]) async throws -> [[ReadableBackup]] {
    let folder = "\(self.scratch.path)/\(UInt64.random(in: .min ... .max))"
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(folder)/kept"))
    var single: [ReadableBackup] = []
    for (number, backup) in backups.enumerated() {
      try backup.write(to: "\(folder)/\(number)")
      single += try await ReadableBackup.all(at: LocalBackupLocation("\(folder)/\(number)")).readable
      try await backup.add("\(number)", to: store)
    }
    return [single, try await ReadableBackup.all(at: store.location).readable]
  }

  private func tree(
    _ backups: [ReadableBackup], as keys: PrincipalKeys? = nil, identified: [TreePath: BlocktreeClient.FileID] = [:]
  ) -> BackupTree {
    BackupTree(
      BackupReaderKeys(root: self.domain.root, agreement: (keys ?? self.owner).agreement),
      BackupChoice(backups, of: self.domain.root.domain.description), identified: identified)
  }

  private func read(_ text: String, in tree: BackupTree) async throws -> [UInt8] {
    let copy = "\(self.scratch.path)/copy-\(UInt64.random(in: .min ... .max))"
    _ = try await tree.download(path(text), toFile: copy, LocalWriteOptions())
    return Array(try Data(contentsOf: URL(filePath: copy)))
  }

  private func failure(_ text: String, in tree: BackupTree) async -> BlocktreeError? {
    await #expect(throws: BlocktreeError.self) { _ = try await self.read(text, in: tree) }
  }

  @Test("Files of any size are read from a single file and from a store, with holes and former keys")
  func files() async throws {
    var random = SeededRandom()
    let (sub, former, key) = (FileKey.random(), FileKey.random(), FileKey.random(epoch: 2))
    let sizes = [0, 1, 4_096, 4_097, 5 * 4_096, 300 * 4_096 + 17]
    try self.putRoot([
      self.entry("sub", 3, .directory, sub), self.entry("link", 4, .symbolicLink, sub),
      self.entry("old", 5, .file, key),
    ])
    try self.store.put(
      3, entries: sizes.indices.map { try self.entry("f\($0)", 10 + UInt64($0), .file, sub) }, key: sub,
      parents: [Self.root])
    try self.store.put(4, .symbolicLink, Array("sub/f3".utf8), key: sub)
    var contents = sizes.map { random.bytes($0) }
    for (number, plain) in contents.enumerated() { try self.store.put(10 + UInt64(number), .file, plain, key: sub) }
    var old = random.bytes(70 * 4_096)
    old.replaceSubrange(69 * 4_096..<70 * 4_096, with: repeatElement(0, count: 4_096))
    try self.store.put(5, .file, old, key: key, holes: [69], earlier: (former, [0, 1, 40]))
    contents.append(old)

    for backups in try await self.stored([TestBackup(of: self.store)]) {
      let tree = self.tree(backups)
      let paths = sizes.indices.map { "/sub/f\($0)" } + ["/old"]
      for (name, plain) in zip(paths, contents) {
        #expect(try await self.read(name, in: tree) == plain, "\(name)")
      }
      #expect(try await self.read("/link", in: tree) == contents[3])
      #expect(try await tree.readSymbolicLink(path("/link")) == "sub/f3")
      #expect(try await tree.stat(path("/link"), followsLink: false).type == .symbolicLink)
      let listed = try await tree.list(path("/sub"), includesInfo: true)
      #expect(listed.map(\.name) == sizes.indices.map { "f\($0)" })
      #expect(listed.map { $0.info?.size } == sizes.map { UInt64($0) })
      #expect(tree.usedBackups.count == 1)
      #expect(await self.failure("/sub/none", in: tree)?.reason == .notFound)
      #expect(await self.failure("/old/none", in: tree)?.reason == .notDirectory)
      #expect(await self.failure("/sub", in: tree)?.reason == .isDirectory)
    }
  }

  @Test("Records that share a signature cost one verification, and a forged one is still refused")
  func sharedSignatures() async throws {
    let inodes = Array(UInt64(10)..<30)
    try self.putRoot(inodes.map { try self.entry("f\($0)", $0, .file, self.key) })
    for inode in inodes { try self.store.put(inode, .file, [UInt8(inode)], key: self.key) }
    try self.store.acceptTogether(inodes)
    self.store.state.withLock { state in
      let other = state.records[self.store.file(10)]?.acceptance
      state.records[self.store.file(29)]?.acceptance = other
    }
    let tree = self.tree(try await self.stored([TestBackup(of: self.store)])[0])
    for inode in inodes.dropLast() {
      #expect(try await tree.readBytes(path("/f\(inode)"), count: 1).bytes == [UInt8(inode)])
    }
    // Each record, also the root's, has three parts with signatures of their own.
    #expect(tree.verified.signatures.count == 3 * 20 + 2)
    #expect(await self.failure("/f29", in: tree)?.reason == .dataLoss)
  }

  @Test("A person who has only the key of a directory must say which one it is, and then reads the files in it")
  func keyFurtherDown() async throws {
    let (projects, photos) = (FileKey.random(), FileKey.random())
    try self.putRoot([self.entry("projects", 3, .directory, projects), self.entry("photos", 4, .directory, photos)])
    let reader = self.reader("/ann", self.ann)
    try self.store.put(
      3, entries: [self.entry("plan", 5, .file, projects)], key: projects, readers: [reader], parents: [Self.root])
    try self.store.put(4, entries: [self.entry("plan", 6, .file, photos)], key: photos, parents: [Self.root])
    try self.store.put(5, .file, [5], key: projects, parents: [3])
    try self.store.put(6, .file, [6], key: photos, parents: [4])
    for backups in try await self.stored([TestBackup(of: self.store)]) {
      let unnamed = await self.failure("/projects/plan", in: self.tree(backups, as: self.ann))
      #expect(unnamed?.reason == .noKey && unnamed?.message.hasSuffix("add --directory /projects=1:3") == true)
      let none = await self.failure("/projects/none", in: self.tree(backups, as: self.ann))
      #expect(none?.reason == .noKey && none?.message.contains("--directory") == false)
      let tree = self.tree(backups, as: self.ann, identified: [path("/projects"): .init(generation: 1, inode: 3)])
      #expect(try await self.read("/projects/plan", in: tree) == [5])
      #expect(await self.failure("/photos/plan", in: tree)?.reason == .noKey)
      let other = self.tree(backups, as: self.ann, identified: [path("/photos"): .init(generation: 1, inode: 4)])
      #expect(await self.failure("/photos/plan", in: other)?.reason == .noKey)
      #expect(await self.failure("/projects/plan", in: self.tree(backups, as: PrincipalKeys()))?.reason == .noKey)
    }
  }

  @Test("A directory with processes of its own is read from their backup, and only they could accept its files")
  func delegated() async throws {
    let (site, lab) = (FileKey.random(), FileKey.random())
    func backups(acceptor: String?) throws -> [TestBackup] {
      let own = try SealedStore(of: self.domain, generation: 2, in: "/site-b", acceptor: acceptor)
      try self.putRoot([self.entry("site-b", 3, .directory, site)])
      try self.store.put(
        3, entries: [self.entry("lab", 7, .directory, lab, in: own)], key: site, served: 2, parents: [Self.root])
      try own.put(7, entries: [self.entry("plan", 8, .file, lab, in: own)], key: lab)
      try own.put(8, .file, [8], key: lab)
      return [
        try TestBackup(of: self.store), try TestBackup(of: own, process: acceptor ?? "/site-b/node1"),
      ]
    }
    for backups in try await self.stored(try backups(acceptor: nil)) {
      let tree = self.tree(backups)
      #expect(try await self.read("/site-b/lab/plan", in: tree) == [8])
      #expect(tree.usedBackups.map(\.generation) == [1, 2])
      // Without the second backup, the names are still there.
      let half = self.tree(backups.filter { $0.generation == 1 })
      let listed = try await half.list(path("/site-b"), includesInfo: true)
      #expect(listed.map(\.name) == ["lab"] && listed[0].info == nil && !listed[0].isDamaged)
      #expect(await self.failure("/site-b/lab/plan", in: half)?.reason == .noBackups)
      let other = self.tree(backups.filter { $0.generation == 2 })
      #expect(await self.failure("/site-b/lab/plan", in: other)?.reason == .noBackups)
    }
    for backups in try await self.stored(try backups(acceptor: "/people/node1")) {
      #expect(await self.failure("/site-b/lab/plan", in: self.tree(backups))?.reason == .dataLoss)
    }
  }

  @Test("A backup that lacks the data of many files is read from a single file, too")
  func lackingData() async throws {
    try self.putRoot([self.entry("file", 3, .file, self.key)])
    try self.store.put(3, .file, [1, 2, 3], key: self.key, parents: [Self.root])
    var backup = try TestBackup(of: self.store)
    backup.damagedFiles = (0..<1_000).map { "\(self.store.generation):\(UInt64.max - UInt64($0))" }
    for backups in try await self.stored([backup]) {
      #expect(backups.map(\.summary.damagedFiles.count) == [1_000])
      #expect(try await self.read("/file", in: self.tree(backups)) == [1, 2, 3])
    }
  }

  @Test("Damaged backups cause errors, and never wrong data")
  func damage() async throws {
    var random = SeededRandom()
    let plain = random.bytes(400 * 4_096)
    try self.putRoot([self.entry("file", 3, .file, self.key)])
    try self.store.put(3, .file, plain, key: self.key, parents: [Self.root])
    for number in 0..<40 { try self.store.put(UInt64(10 + number), .file, random.bytes(9_000), key: self.key) }
    let folder = "\(self.scratch.path)/damaged"
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(folder)/kept"))
    let backup = try TestBackup(of: self.store)
    try await backup.add("a", to: store)
    try backup.write(to: "\(folder)/saved")
    let files = try FileManager.default.subpathsOfDirectory(atPath: folder).sorted().filter { name in
      var isDirectory: ObjCBool = false
      _ = FileManager.default.fileExists(atPath: "\(folder)/\(name)", isDirectory: &isDirectory)
      return !isDirectory.boolValue
    }
    var (goodCount, badCount) = (0, 0)
    for round in 0..<120 {
      let name = round % 2 == 0 ? "saved" : files[random.number(0...files.count - 1)]
      let url = URL(filePath: "\(folder)/\(name)")
      let sound = try Data(contentsOf: url)
      var bytes = sound
      let index = random.number(0...bytes.count - 1)
      if random.chance(20) { bytes = bytes.prefix(index) } else { bytes[index] ^= UInt8(1 << random.number(0...7)) }
      try bytes.write(to: url)
      defer { try? sound.write(to: url) }
      do {
        let place = LocalBackupLocation(name == "saved" ? url.path(percentEncoded: false) : "\(folder)/kept")
        let found = try await self.read("/file", in: self.tree(try await ReadableBackup.all(at: place).readable))
        #expect(found == plain, "seed \(random.seed), \(name) at \(index)")
        goodCount += 1
      } catch let error as BlocktreeError {
        let isNamed = [.dataLoss, .backupDamaged, .noBackups].contains(error.reason)
        #expect(isNamed, "seed \(random.seed), \(name) at \(index): \(error)")
        badCount += 1
      }
    }
    // Most of the data is that of the file, and the rest is not needed.
    #expect(goodCount > 0 && badCount > 0)
  }
}
