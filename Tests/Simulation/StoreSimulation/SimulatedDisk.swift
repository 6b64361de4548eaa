// SPDX-License-Identifier: Apache-2.0

import Glibc
package import SectorStore
import Synchronization
import TestSupport

/// A disk in memory that can lose power.
///
/// After a loss of power, each unsynced 512-byte sector may be old or new. The same goes for each name that was
/// created, renamed or removed in an unsynced directory. After a failed sync, the data stays in memory, counts as
/// clean and never reaches the disk, as on Linux.
package final class SimulatedDisk: FileLayer, Sendable {
  package enum Target: Sendable { case data, log, directories }

  fileprivate struct Contents {
    var bytes: [UInt8] = []
    var durable: [UInt8] = []
    /// Indices of the 512-byte sectors that differ, or may differ, from the durable state.
    var dirty: Set<Int> = []
    var isSizeDirty = false
    /// Indices of the 512-byte sectors that use no space.
    var holes: Set<Int> = []

    var usedBytes: Int { self.bytes.count - self.holes.count * SimulatedDisk.sectorBytes }
  }

  fileprivate enum NameChange {
    case add(String, Int)
    case rename(String, String)
    case remove(String)
  }

  fileprivate struct State {
    var contents: [Int: Contents] = [:]
    var names: [String: Int] = [:]
    var durableNames: [String: Int] = [:]
    var pending: [String: [NameChange]] = [:]
    var locks: Set<String> = []
    var generator: SeededRandom
    /// Incremented at each restart. File handles of earlier boots are invalid.
    var boot = 0
    var isOff = false
    /// Operations until the disk loses power.
    var countdown: Int?
    var capacity = Int.max
    var quota = Int.max
    var shortWrites = false
    var allocatesHoles = false
    var scrubMicroseconds: UInt32 = 0
    var hanging: Target?
    var refused: Target?
    var ignored: Target?
    var failingSync: Target?
    var operationCount = 0
    var begunSyncCount = 0
    var nextID = 1

    /// The space of a removed file becomes free when its removal is durable.
    var usedBytes: Int {
      let living = Set(self.names.values).union(self.durableNames.values)
      return self.contents.reduce(0) { living.contains($1.key) ? $0 + $1.value.usedBytes : $0 }
    }
  }

  private let state: Mutex<State>

  package static let sectorBytes = 512

  package init(seed: UInt64) {
    self.state = Mutex(State(generator: SeededRandom(seed: seed)))
  }

  // MARK: Faults

  /// Loses power after this many disk operations.
  package func losePower(afterOperations count: Int) { self.state.withLock { $0.countdown = count } }
  package func losePowerNow() { self.state.withLock { $0.isOff = true } }
  package var isOff: Bool { self.state.withLock { $0.isOff } }
  package var operationCount: Int { self.state.withLock { $0.operationCount } }
  /// How often the disk was asked to start writing a file's unsynced data.
  package var begunSyncCount: Int { self.state.withLock { $0.begunSyncCount } }

  /// Blocks writes of this kind until called with nil.
  package func hangWrites(_ target: Target?) { self.state.withLock { $0.hanging = target } }
  /// Makes writes of this kind find no space until called with nil, like overwrites on a full copy-on-write disk.
  package func refuseWrites(_ target: Target?) { self.state.withLock { $0.refused = target } }
  /// Makes syncs of this kind report success without doing anything.
  package func ignoreSyncs(_ target: Target?) { self.state.withLock { $0.ignored = target } }
  /// Makes the next sync of this kind fail and lose its data.
  package func failNextSync(_ target: Target) { self.state.withLock { $0.failingSync = target } }
  package func limitCapacity(_ bytes: Int) { self.state.withLock { $0.capacity = bytes } }
  /// Limits the bytes in files without an effect on `freeBytes`, like the quota of a user.
  package func limitQuota(_ bytes: Int) { self.state.withLock { $0.quota = bytes } }
  /// Makes allocations extend a file without taking disk space, as on ZFS.
  package func allocateHoles() { self.state.withLock { $0.allocatesHoles = true } }
  package var usedBytes: Int { self.state.withLock { $0.usedBytes } }
  /// Delays each block that a scrub reads.
  package func slowScrubs(microseconds: UInt32) { self.state.withLock { $0.scrubMicroseconds = microseconds } }
  fileprivate func pauseScrub() { usleep(self.state.withLock { $0.scrubMicroseconds }) }
  package func writeShort(_ isOn: Bool) { self.state.withLock { $0.shortWrites = isOn } }

  package func names(_ directory: String) -> [String] { (try? self.list(directory)) ?? [] }

  package func bytes(_ path: String) -> [UInt8] {
    self.state.withLock { state in state.names[path].flatMap { state.contents[$0]?.bytes } ?? [] }
  }

  /// Changes bytes in memory and on disk without marking them as written, like a failing disk.
  package func overwrite(_ path: String, at offset: Int, with bytes: [UInt8]) {
    self.state.withLock { state in
      guard let id = state.names[path] else { return }
      for (number, byte) in bytes.enumerated() {
        state.contents[id]?.bytes[offset + number] = byte
        if offset + number < state.contents[id]?.durable.count ?? 0 {
          state.contents[id]?.durable[offset + number] = byte
        }
      }
    }
  }

  package func flip(_ path: String, at offset: Int) {
    let byte = self.bytes(path)[offset]
    self.overwrite(path, at: offset, with: [byte ^ 0x10])
  }

  /// Restores the state after a loss of power. With `keepsMemory`, only the process died.
  package func restart(keepsMemory: Bool = false) {
    self.state.withLock { state in
      state.boot += 1
      state.isOff = false
      state.countdown = nil
      state.locks = []
      if keepsMemory { return }
      for directory in state.pending.keys.sorted() {
        for change in state.pending[directory] ?? [] where state.generator.bool() {
          Self.apply(change, to: &state.durableNames)
        }
      }
      state.pending = [:]
      state.names = state.durableNames
      let living = Set(state.names.values)
      for id in state.contents.keys.sorted() {
        guard living.contains(id), var contents = state.contents[id] else {
          state.contents[id] = nil
          continue
        }
        var survivor = contents.durable
        if contents.isSizeDirty, state.generator.bool() { survivor.resize(contents.bytes.count) }
        for sector in contents.dirty.sorted() where state.generator.bool() {
          Self.copySector(sector, from: contents.bytes, to: &survivor)
        }
        contents.holes = contents.holes.filter { ($0 + 1) * Self.sectorBytes <= survivor.count }
        contents.bytes = survivor
        contents.durable = survivor
        contents.dirty = []
        contents.isSizeDirty = false
        state.contents[id] = contents
      }
    }
  }

  /// The state of memory and disk at one moment. Restoring it simulates a machine that is reset to a snapshot.
  package struct Image: Sendable { fileprivate let state: State }

  package var image: Image { Image(state: self.state.withLock { $0 }) }

  package func rollBack(to image: Image) {
    self.state.withLock { state in
      let boot = state.boot
      state = image.state
      state.boot = boot + 1
      state.locks = []
    }
  }

  // MARK: FileLayer

  package func makeDirectory(_ path: String) throws(FileError) {}

  package func list(_ directory: String) throws(FileError) -> [String] {
    self.state.withLock { state in
      state.names.keys.filter { Self.directory(of: $0) == directory }.map { String($0.dropFirst(directory.count + 1)) }
        .sorted()
    }
  }

  package func open(_ path: String, create: Bool) throws(FileError) -> any StoreFile {
    try self.withPower { state throws(FileError) in
      if let id = state.names[path] { return SimulatedFile(disk: self, id: id, boot: state.boot, path: path) }
      guard create else { throw .notFound }
      let id = state.nextID
      state.nextID += 1
      state.contents[id] = Contents()
      Self.change(.add(path, id), path: path, in: &state)
      return SimulatedFile(disk: self, id: id, boot: state.boot, path: path)
    }
  }

  package func rename(_ path: String, to newPath: String) throws(FileError) {
    try self.withPower { state throws(FileError) in
      guard state.names[path] != nil else { throw .notFound }
      Self.change(.rename(path, newPath), path: path, in: &state)
    }
  }

  package func link(_ path: String, to newPath: String) throws(FileError) {
    try self.withPower { state throws(FileError) in
      guard let id = state.names[path] else { throw .notFound }
      guard state.names[newPath] == nil else { throw .exists }
      Self.change(.add(newPath, id), path: newPath, in: &state)
    }
  }

  package func remove(_ path: String) throws(FileError) {
    try self.withPower { state throws(FileError) in
      guard state.names[path] != nil else { throw .notFound }
      Self.change(.remove(path), path: path, in: &state)
    }
  }

  package func syncDirectory(_ path: String) throws(FileError) {
    try self.withPower { state throws(FileError) in
      if case .directories = state.ignored { return }
      for change in state.pending[path] ?? [] { Self.apply(change, to: &state.durableNames) }
      state.pending[path] = nil
    }
  }

  package func lock(_ path: String) throws(FileError) -> any FileLock {
    try self.withPower { state throws(FileError) in
      guard state.locks.insert(path).inserted else { throw .locked }
      return SimulatedLock(disk: self, path: path, boot: state.boot)
    }
  }

  package func freeBytes(_ path: String) throws(FileError) -> UInt64 {
    self.state.withLock { UInt64(max($0.capacity - $0.usedBytes, 0)) }
  }

  // MARK: Files

  fileprivate func release(_ path: String, boot: Int) {
    self.state.withLock { if $0.boot == boot { $0.locks.remove(path) } }
  }

  fileprivate func read(_ file: SimulatedFile, into buffer: UnsafeMutableRawBufferPointer, at offset: Int)
    throws(FileError) -> Int
  {
    try self.withPower(ticks: false, boot: file.boot) { state throws(FileError) in
      guard let contents = state.contents[file.id] else { throw .notFound }
      let count = max(min(buffer.count, contents.bytes.count - offset), 0)
      contents.bytes.withUnsafeBytes { bytes in
        buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[min(offset, bytes.count)...].prefix(count)))
      }
      return count
    }
  }

  fileprivate func write(_ file: SimulatedFile, _ bytes: UnsafeRawBufferPointer, at offset: Int)
    throws(FileError) -> Int
  {
    while self.state.withLock({ $0.hanging == file.target && $0.boot == file.boot }) { usleep(1_000) }
    // The power may fail in the middle of a write.
    var count = bytes.count
    do throws(FileError) {
      return try self.withPower(boot: file.boot) { state throws(FileError) in
        if state.refused == file.target { throw .noSpace }
        if state.shortWrites, count > 1, state.generator.bool() {
          count = Int.random(in: 1..<count, using: &state.generator)
        }
        try Self.write(bytes, count, file.id, at: offset, in: &state)
        return count
      }
    } catch {
      self.state.withLock { state in
        guard state.boot == file.boot, state.isOff, count > 0 else { return }
        try? Self.write(bytes, Int.random(in: 0..<count, using: &state.generator), file.id, at: offset, in: &state)
      }
      throw error
    }
  }

  private static func write(
    _ bytes: UnsafeRawBufferPointer, _ count: Int, _ id: Int, at offset: Int, in state: inout State
  )
    throws(FileError)
  {
    guard count > 0, var contents = state.contents.removeValue(forKey: id) else { return }
    defer { state.contents[id] = contents }
    let sectors = offset / Self.sectorBytes...(offset + count - 1) / Self.sectorBytes
    let filled = contents.holes.isEmpty ? [] : contents.holes.intersection(sectors)
    let growth = max(offset + count - contents.bytes.count, 0) + filled.count * Self.sectorBytes
    if growth > 0 {
      guard state.usedBytes + contents.usedBytes + growth <= min(state.capacity, state.quota) else { throw .noSpace }
      contents.holes.subtract(filled)
    }
    if offset + count > contents.bytes.count {
      contents.bytes.resize(offset + count)
      contents.isSizeDirty = true
    }
    contents.bytes.withUnsafeMutableBytes { target in
      UnsafeMutableRawBufferPointer(rebasing: target[offset..<offset + count])
        .copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[..<count]))
    }
    for sector in sectors { contents.dirty.insert(sector) }
  }

  fileprivate func sync(_ file: SimulatedFile) throws(FileError) {
    try self.withPower(boot: file.boot) { state throws(FileError) in
      let target = file.target
      if state.failingSync == target, !file.path.contains("spare") {
        state.failingSync = nil
        state.contents[file.id]?.dirty = []
        throw .failed(operation: "fdatasync", code: 5)
      }
      if state.ignored == target { return }
      guard var contents = state.contents.removeValue(forKey: file.id) else { throw .notFound }
      contents.durable.resize(contents.bytes.count)
      for sector in contents.dirty { Self.copySector(sector, from: contents.bytes, to: &contents.durable) }
      contents.dirty = []
      contents.isSizeDirty = false
      state.contents[file.id] = contents
    }
  }

  /// Writes a random part of the unsynced data.
  fileprivate func beginSync(_ file: SimulatedFile) {
    self.state.withLock { state in
      guard !state.isOff, state.boot == file.boot, var contents = state.contents.removeValue(forKey: file.id) else {
        return
      }
      state.begunSyncCount += 1
      for sector in contents.dirty.sorted() where state.generator.bool() {
        Self.copySector(sector, from: contents.bytes, to: &contents.durable)
      }
      state.contents[file.id] = contents
    }
  }

  fileprivate func allocate(_ file: SimulatedFile, _ range: Range<Int>) throws(FileError) {
    try self.withPower(boot: file.boot) { state throws(FileError) in
      guard let contents = state.contents[file.id] else { return }
      let filled = contents.holes.intersection(Self.sectors(range))
      let growth = max(range.upperBound - contents.bytes.count, 0)
      guard state.usedBytes + growth + filled.count * Self.sectorBytes <= min(state.capacity, state.quota) else {
        throw .noSpace
      }
      state.contents[file.id]?.holes.subtract(filled)
      guard growth > 0 else { return }
      state.contents[file.id]?.bytes.resize(range.upperBound)
      if state.allocatesHoles {
        state.contents[file.id]?.holes.formUnion(Self.sectors(contents.bytes.count..<range.upperBound))
      }
      state.contents[file.id]?.isSizeDirty = true
    }
  }

  /// Deallocates a range, in memory and on disk.
  fileprivate func deallocate(_ file: SimulatedFile, _ range: Range<Int>) throws(FileError) {
    try self.withPower(boot: file.boot) { state throws(FileError) in
      guard var contents = state.contents.removeValue(forKey: file.id) else { return }
      defer { state.contents[file.id] = contents }
      for offset in range {
        contents.bytes[offset] = 0
        if offset < contents.durable.count { contents.durable[offset] = 0 }
      }
      contents.holes.formUnion(Self.sectors(range))
    }
  }

  fileprivate func isAllocated(_ file: SimulatedFile, _ range: Range<Int>) -> Bool {
    self.state.withLock { $0.contents[file.id]?.holes.isDisjoint(with: Self.sectors(range)) ?? true }
  }

  /// The sectors that lie completely within a range.
  private static func sectors(_ range: Range<Int>) -> Range<Int> {
    (range.lowerBound + Self.sectorBytes - 1) / Self.sectorBytes..<range.upperBound / Self.sectorBytes
  }

  fileprivate func size(_ file: SimulatedFile) throws(FileError) -> Int {
    try self.withPower(ticks: false, boot: file.boot) { $0.contents[file.id]?.bytes.count ?? 0 }
  }

  /// Runs other work that depends on this disk's power, such as the simulated index.
  package func withPower<Value: Sendable>(_ body: () -> Value) throws(FileError) -> Value {
    try self.withPower { (_: inout State) throws(FileError) in body() }
  }

  package func coin() -> Bool { self.state.withLock { $0.generator.bool() } }

  private func withPower<Value: Sendable>(
    ticks: Bool = true, boot: Int? = nil, _ body: (inout State) throws(FileError) -> Value
  ) throws(FileError) -> Value {
    try self.state.withLock { state throws(FileError) in
      if ticks, let countdown = state.countdown, !state.isOff {
        state.countdown = countdown - 1
        if countdown <= 1 { state.isOff = true }
      }
      guard !state.isOff, boot == nil || boot == state.boot else { throw .failed(operation: "power", code: 0) }
      state.operationCount += 1
      return try body(&state)
    }
  }

  private static func change(_ change: NameChange, path: String, in state: inout State) {
    self.apply(change, to: &state.names)
    state.pending[self.directory(of: path), default: []].append(change)
  }

  private static func apply(_ change: NameChange, to names: inout [String: Int]) {
    switch change {
    case .add(let path, let id): names[path] = id
    case .rename(let path, let newPath):
      if let id = names.removeValue(forKey: path) { names[newPath] = id }
    case .remove(let path): names[path] = nil
    }
  }

  private static func copySector(_ sector: Int, from source: [UInt8], to target: inout [UInt8]) {
    let start = sector * self.sectorBytes
    let end = min(start + self.sectorBytes, source.count, target.count)
    guard start < end else { return }
    target.withUnsafeMutableBytes { target in
      source.withUnsafeBytes { source in
        UnsafeMutableRawBufferPointer(rebasing: target[start..<end])
          .copyMemory(from: UnsafeRawBufferPointer(rebasing: source[start..<end]))
      }
    }
  }

  private static func directory(of path: String) -> String {
    path.lastIndex(of: "/").map { String(path[..<$0]) } ?? ""
  }
}

private final class SimulatedFile: StoreFile {
  let disk: SimulatedDisk
  let id: Int
  let boot: Int
  let path: String
  var target: SimulatedDisk.Target { self.path.contains("/log/") ? .log : .data }

  init(disk: SimulatedDisk, id: Int, boot: Int, path: String) {
    self.disk = disk
    self.id = id
    self.boot = boot
    self.path = path
  }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
    try self.disk.read(self, into: buffer, at: Int(offset))
  }

  func readCached(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int? {
    self.disk.coin() ? try self.disk.read(self, into: buffer, at: Int(offset)) : nil
  }

  func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
    try self.disk.write(self, bytes, at: Int(offset))
  }

  func dropPageCache(byteCount: Int, at offset: UInt64) { self.disk.pauseScrub() }
  func sync() throws(FileError) { try self.disk.sync(self) }
  func beginSync() { self.disk.beginSync(self) }
  func allocate(_ range: Range<UInt64>) throws(FileError) {
    try self.disk.allocate(self, Int(range.lowerBound)..<Int(range.upperBound))
  }
  func deallocate(_ range: Range<UInt64>) throws(FileError) {
    try self.disk.deallocate(self, Int(range.lowerBound)..<Int(range.upperBound))
  }
  var isSparse: Bool { !self.isAllocatedElseDeallocate(0..<UInt64((try? self.disk.size(self)) ?? 0)) }
  func isAllocatedElseDeallocate(_ range: Range<UInt64>) -> Bool {
    self.disk.isAllocated(self, Int(range.lowerBound)..<Int(range.upperBound))
  }
  func size() throws(FileError) -> UInt64 { UInt64(try self.disk.size(self)) }
}

private final class SimulatedLock: FileLock {
  let disk: SimulatedDisk
  let path: String
  let boot: Int

  init(disk: SimulatedDisk, path: String, boot: Int) {
    self.disk = disk
    self.path = path
    self.boot = boot
  }

  func release() { self.disk.release(self.path, boot: self.boot) }
}

extension [UInt8] {
  fileprivate mutating func resize(_ count: Int) {
    if count > self.count {
      self.append(contentsOf: [UInt8](repeating: 0, count: count - self.count))
    } else {
      self.removeLast(self.count - count)
    }
  }
}
