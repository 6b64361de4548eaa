// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Sets of processes. Each set is stored once, however many routes refer to it, because the same few processes serve
/// everything below a directory.
struct ProcessSets: Sendable {
  private struct ProcessSet: ArenaElement {
    /// Empty in a free slot, and in a set whose processes were all dropped.
    var processes: [KnownProcess]
    /// The number of routes that refer to this set. For a free slot, the next free slot.
    var link: UInt32
    var hash: UInt64
    /// One bit for each process, by the hash of its path. It lets a search for a process skip most sets quickly.
    var filter: UInt64
    var isInUse: Bool
  }

  private var sets = Arena<ProcessSet>()
  private var slots = HashSlots()
  /// The size of the memory that the sets refer to.
  private var heapByteCount = 0
  /// The number of routes that refer to sets whose processes were all dropped.
  private(set) var unreachableRouteCount = 0

  func byteCountAfter(adding processes: [KnownProcess]) -> Int {
    let isNew = !processes.isEmpty && self.find(processes, hash: Self.hash(processes)) == nil
    let sets = self.sets.byteCount(adding: isNew ? 1 : 0) + self.slots.byteCount(adding: isNew ? 1 : 0)
    return sets + self.heapByteCount + (isNew ? Self.heapByteCount(of: processes) : 0)
  }

  var byteCount: Int { self.sets.byteCount + self.slots.byteCount + self.heapByteCount }

  @inline(__always)
  func hasNoProcesses(_ index: UInt32) -> Bool { self.sets[index].processes.isEmpty }

  func processes(_ index: UInt32) -> [KnownProcess] { self.sets[index].processes }

  /// Adds a set if it is new, and counts another route to it. The set must be sorted and not empty.
  mutating func retain(_ processes: [KnownProcess]) -> UInt32 {
    let hash = Self.hash(processes)
    if let index = self.find(processes, hash: hash) {
      self.sets[index].link += 1
      return index
    }
    let index = self.sets.add(
      ProcessSet(processes: processes, link: 1, hash: hash, filter: Self.bloomFilter(of: processes), isInUse: true))
    self.slots.insert(index, hash: hash)
    self.heapByteCount += Self.heapByteCount(of: processes)
    return index
  }

  mutating func release(_ index: UInt32) {
    self.sets[index].link -= 1
    if self.hasNoProcesses(index) { self.unreachableRouteCount -= 1 }
    guard self.sets[index].link == 0 else { return }
    self.slots.remove(index, hash: self.sets[index].hash)
    self.heapByteCount -= Self.heapByteCount(of: self.sets[index].processes)
    self.sets.remove(index, leaving: ProcessSet(processes: [], link: 0, hash: 0, filter: 0, isInUse: false))
  }

  /// Removes a process from all sets. Visits all of them.
  mutating func dropProcess(_ path: TreePath) {
    let bit = Self.bit(of: path)
    for index in 0..<UInt32(self.sets.endIndex) where self.sets[index].filter & bit != 0 {
      let processes = self.sets[index].processes
      let left = processes.filter { $0.path != path }
      guard left.count < processes.count else { continue }
      // The content of the set has changed, and with it the hash. If an equal set exists already, both remain for a
      // while, and the first one is found.
      let hash = Self.hash(left)
      self.slots.remove(index, hash: self.sets[index].hash)
      if !left.isEmpty { self.slots.insert(index, hash: hash) }
      self.heapByteCount += Self.heapByteCount(of: left) - Self.heapByteCount(of: processes)
      self.sets[index].processes = left
      self.sets[index].hash = hash
      self.sets[index].filter = Self.bloomFilter(of: left)
      if left.isEmpty { self.unreachableRouteCount += Int(self.sets[index].link) }
    }
  }

  private func find(_ processes: [KnownProcess], hash: UInt64) -> UInt32? {
    self.slots.find(hash) { self.sets[$0].processes == processes }
  }

  /// The hash differs in each run of the process. That only changes positions in the table.
  private static func hash(_ processes: [KnownProcess]) -> UInt64 {
    UInt64(bitPattern: Int64(processes.hashValue))
  }

  private static func bit(of path: TreePath) -> UInt64 { 1 << UInt64(path.hashValue & 63) }

  private static func bloomFilter(of processes: [KnownProcess]) -> UInt64 {
    processes.reduce(0) { $0 | self.bit(of: $1.path) }
  }

  /// The size of the arrays and strings, including the overhead of the allocator.
  static func heapByteCount(of processes: [KnownProcess]) -> Int {
    guard !processes.isEmpty else { return 0 }
    let perArray = 32 + 16
    return processes.reduce(perArray + processes.count * MemoryLayout<KnownProcess>.stride) { sum, process in
      let path = perArray + process.path.bytes.count
      let services =
        process.services.isEmpty
        ? 0
        : process.services.reduce(perArray) {
          $0 + MemoryLayout<Service>.stride + self.heapByteCount(of: $1.name)
        }
      let addresses =
        process.addresses.isEmpty
        ? 0
        : process.addresses.reduce(perArray) {
          $0 + MemoryLayout<NetworkAddress>.stride + self.heapByteCount(of: $1.host)
        }
      return sum + path + services + addresses
    }
  }

  /// Strings of up to 15 bytes are stored inline.
  private static func heapByteCount(of text: String) -> Int { text.utf8.count <= 15 ? 0 : text.utf8.count + 48 }
}
