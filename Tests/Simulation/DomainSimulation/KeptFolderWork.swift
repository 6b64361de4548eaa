// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Glibc
import Mount
import Synchronization
import Trust

/// The resident has mounted a directory with `--keep`, in which the owner changes files. At the end of the world, the
/// resident's machine loses its network.
final class KeptFolderWork: DomainChange {
  private let owner: Person
  private let resident: Person
  private let copy: OfflineCopy
  private let transcript: Transcript
  /// The values that each file may have had. All bytes of a file have the same value.
  private let written = Mutex<[String: Set<UInt8>]>([:])
  private let values = Counter()
  private let random = WorldRandom()

  private static let directory = "/offline"
  private static let names = ["a", "b", "c"]
  private static let byteCount = 10_000
  private static let changeCount = 20
  private static let timeout = Duration.seconds(60)

  init(_ people: [Person], _ transcript: Transcript) throws {
    (self.owner, self.resident) = (Person.first(.owner, among: people), Person.first(.resident, among: people))
    self.transcript = transcript
    let profile = self.resident.client.profile
    guard let caller = profile.caller else { throw SimulationError("The resident has no credential.") }
    let context = ReadcapContext(
      domain: profile.root.domain, generation: 0, inode: 0, epoch: 0, recipient: caller.credential.path)
    let store = try OfflineStore(
      "kept", keys: caller.keys, context: context, space: OfflineSpace(byteCountMax: 1 << 30, freeByteCountMin: 0),
      mountPoint: "/domain", freeByteCount: { 1 << 40 })
    self.copy = OfflineCopy(store, of: try TreePath(parsing: Self.directory))
  }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.directory, mode: 0o770)
    for name in self.names { try await owner.writeBytes(self.bytes(of: 0), to: self.path(name), mode: 0o660) }
  }

  private static func path(_ name: String) -> String { "\(Self.directory)/\(name)" }
  private static func bytes(of value: UInt8) -> [UInt8] { [UInt8](repeating: value, count: Self.byteCount) }

  func run(during _: Workload, hasFaults _: Bool) async throws {
    try await MountedFolder.withKept(self.resident.client, self.copy) { folder, _ in
      for _ in 0..<Self.changeCount {
        await WorldTime.pass(self.random.duration(0...200))
        try await self.write(self.random.element(of: Self.names), self.random.chance(50) ? .replace : .at(offset: 0))
        let name = self.random.element(of: Self.names)
        try await self.transcript.attempt("read \(name)", on: Self.directory, by: self.resident) {
          let bytes = try await folder.read(name, in: .root)
          self.require(bytes, of: name, among: self.written.withLock { $0[name, default: [0]] })
        }
      }
    }
  }

  /// - Returns: the value that was written, perhaps without success.
  @discardableResult
  private func write(_ name: String, _ mode: WriteMode) async throws -> UInt8 {
    let value = UInt8(self.values.next())
    self.written.withLock { _ = $0[name, default: [0]].insert(value) }
    try await self.transcript.attempt("write \(value) to \(name): \(mode)", on: Self.directory, by: self.owner) {
      try await self.owner.client.writeBytes(Self.bytes(of: value), to: Self.path(name), mode)
    }
    return value
  }

  /// Mounts the directory again, and cuts the network while the mount copies a new version of a file.
  func check(after _: Workload) async throws {
    try await MountedFolder.withKept(self.resident.client, self.copy) { folder, status in
      await self.transcript.expect("all files are kept", within: Self.timeout) {
        let status = status()
        return status.upToDateAt != nil && status.keptFileCount == Self.names.count && status.waitingFileCount == 0
      }
      // The copy is up to date, so older contents are wrong from now on.
      var expected: [String: Set<UInt8>] = [:]
      for name in Self.names {
        expected[name] = Set(try await self.owner.client.readBytes(Self.path(name)).bytes.prefix(1))
      }
      let changed = self.random.element(of: Self.names)
      let value = try await self.write(changed, self.random.chance(70) ? .replace : .at(offset: 0))
      expected[changed]?.insert(value)
      let deadline = WorldTime.now + .milliseconds(200)
      while status().waitingFileCount == 0, WorldTime.now < deadline { await WorldTime.pass(.microseconds(100)) }

      let event = self.transcript.begin("cut all people off", by: "fault", on: nil)
      self.setCut(true)
      await self.useWithoutNetwork(folder, expected)
      self.setCut(false)
      self.transcript.end(event)

      await self.transcript.expect("the kept folder shows the domain again", within: Self.timeout) {
        guard status().isReachable else { return false }
        return try await folder.read(changed, in: .root) == Self.bytes(of: value)
      }
      await self.transcript.expect("the refused changes had no effect", within: Self.timeout) {
        try await folder.names(in: .root) == Set(Self.names)
      }
    }
  }

  private func useWithoutNetwork(_ folder: MountedFolder, _ expected: [String: Set<UInt8>]) async {
    for name in Self.names {
      do { self.require(try await folder.read(name, in: .root), of: name, among: expected[name] ?? []) } catch {
        self.report("the kept file \(name) cannot be read without a network: \(error)")
      }
    }
    let name = self.random.element(of: Self.names)
    await self.requireRefusal("append to \(name)") { try await folder.append([1], to: name, in: .root) }
    await self.requireRefusal("create a file") { try await folder.create("new", in: .root, mode: 0o600, []) }
    await self.requireRefusal("remove \(name)") { _ = try await folder.ask(.unlink(name: Array(name.utf8)), .root) }
  }

  private func require(_ bytes: [UInt8], of name: String, among values: Set<UInt8>) {
    guard !values.contains(where: { Self.bytes(of: $0) == bytes }) else { return }
    self.report("\(name) has \(bytes.count) bytes of \(Set(bytes).sorted()), not one of \(values.sorted())")
  }

  private func requireRefusal(_ text: String, _ change: () async throws -> Void) async {
    do {
      try await change()
      self.report("a program can \(text) without a network")
    } catch {
      guard (error as? BlocktreeError)?.metadata["errno"] != "\(EROFS)" else { return }
      self.report("a program that tries to \(text) without a network does not get EROFS: \(error)")
    }
  }

  private func setCut(_ isCut: Bool) {
    // One member may have been added.
    for address in (0...SimulatedCluster.memberCount).flatMap(SimulatedCluster.addresses(of:)) {
      NetworkLink(from: SimulatedCluster.directorAddress, to: address).setCut(isCut)
      NetworkLink(from: address, to: SimulatedCluster.directorAddress).setCut(isCut)
    }
  }

  private func report(_ violation: String) { self.transcript.report(violation, on: Self.directory) }
}
