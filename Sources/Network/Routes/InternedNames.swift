// SPDX-License-Identifier: Apache-2.0

/// Names of directories. Each name is stored once, however many directories have it.
struct InternedNames: Sendable {
  private struct Name: ArenaElement {
    /// The index of the name's first byte in `bytes`.
    var offset: UInt32
    /// The number of nodes with this name. For a free slot, the next free slot.
    var link: UInt32
    /// 1 to 255; 0 for a free slot.
    var length: UInt16
  }

  private var names = Arena<Name>()
  private var slots = HashSlots()
  private var bytes: [UInt8] = []
  private var garbageByteCount = 0
  private let hash: NameHash

  init(hash: NameHash) {
    self.hash = hash
  }

  /// The size in bytes after adding this many names, with this many bytes in all.
  func byteCount(adding count: Int, ofBytes nameByteCount: Int) -> Int {
    let capacity = self.capacity(adding: nameByteCount)
    let bytes = capacity == self.bytes.capacity ? capacity : AllocationSize.roundedByteCount(capacity)
    return self.names.byteCount(adding: count) + self.slots.byteCount(adding: count) + bytes
  }

  @inline(__always)
  func isName(_ index: UInt32, _ name: UnsafeRawBufferPointer) -> Bool {
    let known = self.names[index]
    guard Int(known.length) == name.count else { return false }
    let offset = Int(known.offset)
    for position in 0..<name.count where self.bytes[offset + position] != name[position] { return false }
    return true
  }

  func name(_ index: UInt32) -> ArraySlice<UInt8> {
    let name = self.names[index]
    return self.bytes[Int(name.offset)..<Int(name.offset) + Int(name.length)]
  }

  func find(_ name: UnsafeRawBufferPointer) -> UInt32? {
    self.slots.find(self.hash.hash(name, in: .max)) { self.isName($0, name) }
  }

  /// Adds a name of 1 to 255 bytes if it is new, and counts another node with it.
  mutating func retain(_ name: UnsafeRawBufferPointer) -> UInt32 {
    let hash = self.hash.hash(name, in: .max)
    if let index = self.slots.find(hash, where: { self.isName($0, name) }) {
      self.names[index].link += 1
      return index
    }
    self.makeRoom(for: name.count)
    let offset = self.bytes.count
    self.bytes.append(contentsOf: name)
    let index = self.names.add(Name(offset: UInt32(offset), link: 1, length: UInt16(name.count)))
    self.slots.insert(index, hash: hash)
    return index
  }

  mutating func release(_ index: UInt32) {
    self.names[index].link -= 1
    guard self.names[index].link == 0 else { return }
    let hash = self.name(index).withUnsafeBytes { self.hash.hash($0, in: .max) }
    self.slots.remove(index, hash: hash)
    self.garbageByteCount += Int(self.names[index].length)
    self.names.remove(index, leaving: Name(offset: 0, link: 0, length: 0))
  }

  /// The capacity for the bytes of names after adding this many.
  private func capacity(adding byteCount: Int) -> Int {
    if self.bytes.count + byteCount <= self.bytes.capacity { return self.bytes.capacity }
    let needed = self.bytes.count - self.garbageByteCount + byteCount
    // Keep a fifth free after removing unused names, so that they need not be removed for each new name.
    if needed + needed / 4 <= self.bytes.capacity { return self.bytes.capacity }
    return max(256, needed + needed / 4, self.bytes.capacity + self.bytes.capacity / 2)
  }

  /// Makes room for this many bytes. If there is none, removes unused names, and enlarges the memory if that is not
  /// enough.
  private mutating func makeRoom(for byteCount: Int) {
    guard self.bytes.count + byteCount > self.bytes.capacity else { return }
    var swept: [UInt8] = []
    swept.reserveCapacity(self.capacity(adding: byteCount))
    for index in 0..<UInt32(self.names.endIndex) where self.names[index].length > 0 {
      let offset = swept.count
      swept.append(contentsOf: self.name(index))
      self.names[index].offset = UInt32(offset)
    }
    self.bytes = swept
    self.garbageByteCount = 0
  }
}
