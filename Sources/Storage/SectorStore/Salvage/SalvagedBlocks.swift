// SPDX-License-Identifier: Apache-2.0

/// Reads the blocks of a damaged store from its data files, or from the log entries that contain them.
struct SalvagedBlocks {
  private struct Key: Hashable {
    let isSector: Bool
    let pointer: BlockPointer
  }

  private let directory: String
  private let configuration: StoreConfiguration
  private var corrector: BitErrorCorrector = BitErrorCorrector()
  /// The file that was read last, for sectors and for tree nodes.
  private var openFiles: [Bool: (number: Int, file: UnreliableFile?)] = [:]
  private var blocksOnlyInLog: [Key: [UInt8]] = [:]

  init(in directory: String, _ configuration: StoreConfiguration) {
    (self.directory, self.configuration) = (directory, configuration)
  }

  /// Keeps those blocks of an entry that are not in their slots.
  mutating func add(_ change: LoggedChange) throws(StoreError) {
    for (placed, bytes) in zip(change.blocks, change.inlinedBlockBytes) {
      let size: Int = self.configuration.blockSize(level: placed.level)
      let slots: [UInt64] = placed.runs.flatMap { $0.first..<$0.first + UInt64($0.count) }
      for (number, (slot, checksum)) in zip(slots, placed.checksums).enumerated() {
        let key: Key = Key(isSector: placed.level == 0, pointer: BlockPointer(slot: slot, checksum: checksum))
        if try self.isInSlot(key.pointer, level: placed.level) { continue }
        self.blocksOnlyInLog[key] = Array(bytes.dropFirst(number * size).prefix(size))
      }
    }
  }

  mutating func isInSlot(_ pointer: BlockPointer, level: UInt8) throws(StoreError) -> Bool {
    try self.slot(of: pointer, level: level).withUnsafeBytes(pointer.matches)
  }

  /// The bytes are damaged if the block is lost.
  mutating func read(_ pointer: BlockPointer, level: UInt8) throws(StoreError) -> [UInt8] {
    if let bytes = self.blocksOnlyInLog[Key(isSector: level == 0, pointer: pointer)] { return bytes }
    let bytes: [UInt8] = try self.slot(of: pointer, level: level)
    if bytes.withUnsafeBytes({ pointer.matches($0) || LostBlockPlaceholder.lostChecksum(in: $0) != nil }) {
      return bytes
    }
    return self.corrector.corrected(bytes) { $0.withUnsafeBytes(pointer.matches) ? $0 : nil } ?? bytes
  }

  private mutating func slot(of pointer: BlockPointer, level: UInt8) throws(StoreError) -> [UInt8] {
    let (size, isSector): (Int, Bool) = (self.configuration.blockSize(level: level), level == 0)
    let (number, position): (Int, Int) = Int(pointer.slot ?? 0).quotientAndRemainder(
      dividingBy: DataFiles.slotsPerFile(fileBytes: self.configuration.dataFileBytes, slotBytes: size))
    if self.openFiles[isSector]?.number != number {
      let name: String = DataFiles.name(isSector ? "sectors" : "nodes", number)
      self.openFiles[isSector] = (number, try UnreliableFile(self.directory + "/data/" + name))
    }
    return self.openFiles[isSector]?.file?.read(size, at: position * size) ?? [UInt8](repeating: 0, count: size)
  }
}
