// SPDX-License-Identifier: Apache-2.0

/// Requests the blocks of groups that differ, and builds the new groups from the answers.
///
/// A block whose checksum is unchanged is offered instead. A checksum has only 32 bits, so the sender confirms the
/// offered blocks by a digest of their bytes.
struct GroupFetcher: Sendable {
  /// A requested part of a group.
  struct Piece: Sendable {
    fileprivate var request: DifferenceRequest.Piece
    fileprivate let wanted: SnapshotBlocks
    fileprivate let own: BlockGroup
    fileprivate let blocks: ArraySlice<(position: Int, checksum: UInt32)>
  }

  private let configuration: StoreConfiguration
  private var waiting: ArraySlice<Piece> = []
  /// The blocks of earlier pieces of the present group.
  private var partial: BlockGroup = .empty

  init(_ configuration: StoreConfiguration) { self.configuration = configuration }

  /// The size of the wanted blocks that are certain to be missing.
  func missingByteCount(_ wanted: SnapshotBlocks, own: BlockGroup) -> Int {
    Self.blocks(of: wanted).count { own[$0.position].slot == nil || own[$0.position].checksum != $0.checksum }
      * self.configuration.blockSize(level: wanted.key.level)
  }

  mutating func enqueue(_ wanted: SnapshotBlocks, own: BlockGroup) {
    let blocks = Self.blocks(of: wanted)
    let countMax = SnapshotItem.blockBytesMax / self.configuration.blockSize(level: wanted.key.level)
    for first in stride(from: 0, to: blocks.count, by: countMax) {
      let request = DifferenceRequest.Piece(key: wanted.key, earlierGroupBlockCount: first)
      self.waiting.append(Piece(request: request, wanted: wanted, own: own, blocks: blocks[first...].prefix(countMax)))
    }
  }

  private static func blocks(of wanted: SnapshotBlocks) -> [(position: Int, checksum: UInt32)] {
    var mask = wanted.presentBlockMask
    return wanted.checksums.map { checksum in
      defer { mask &= mask &- 1 }
      return (mask.trailingZeroBitCount, checksum)
    }
  }

  /// Takes as many pieces as fit into an answer; nil if none is waiting.
  mutating func nextRequest(_ slots: any ImportSlots) -> (DifferenceRequest, [Piece])? {
    var pieces: [Piece] = []
    var byteCount = 0
    while var piece = self.waiting.first {
      let files = slots.files(level: piece.wanted.key.level)
      byteCount += piece.blocks.count * files.slotBytes
      if byteCount > SnapshotItem.blockBytesMax { break }
      if !piece.own.isEmpty { Self.offerIntactBlocks(&piece, files: files) }
      pieces.append(piece)
      self.waiting.removeFirst()
    }
    if self.waiting.isEmpty { self.waiting = [] }
    return pieces.isEmpty ? nil : (.fetch(pieces.map(\.request)), pieces)
  }

  private static func offerIntactBlocks(_ piece: inout Piece, files: DataFiles) {
    var hasher = DifferenceHasher()
    var bytes = [UInt8](repeating: 0, count: files.slotBytes)
    for (number, block) in piece.blocks.enumerated() {
      let pointer = piece.own[block.position]
      guard pointer.checksum == block.checksum,
        bytes.withUnsafeMutableBytes({ files.readUntilDamage([pointer], into: $0) }) == nil
      else { continue }
      hasher.add(bytes[...])
      piece.request.offeredMask |= 1 << UInt64(number)
    }
    if piece.request.offeredMask != 0 { piece.request.offeredDigest = hasher.digest }
  }

  /// Stores the blocks of an answer, and the groups that are complete. Returns the size of the pieces.
  mutating func add(
    _ answer: inout ByteReader, for pieces: [Piece], to store: inout PartialStore
  ) throws(SnapshotImportError) -> Int {
    // Sectors, and tree nodes.
    var bytes: [[UInt8]] = [[], []]
    var checksums: [[UInt32?]] = []
    for piece in pieces {
      checksums.append(try self.read(piece, from: &answer, into: &bytes[piece.wanted.key.level == 0 ? 0 : 1]))
    }
    guard answer.isAtEnd else { throw .invalid(.messageMalformed) }
    var slots: [ArraySlice<UInt64>]
    do throws(StoreError) {
      slots = [try store.write(bytes[0], level: 0)[...], try store.write(bytes[1], level: 1)[...]]
    } catch {
      throw .store(error)
    }
    var byteCount = 0
    for (piece, checksums) in zip(pieces, checksums) {
      let key = piece.wanted.key
      for (block, checksum) in zip(piece.blocks, checksums) {
        self.partial[block.position] =
          checksum.map { BlockPointer(slot: slots[key.level == 0 ? 0 : 1].removeFirst(), checksum: $0) }
          ?? piece.own[block.position]
      }
      byteCount += piece.blocks.count * self.configuration.blockSize(level: key.level)
      guard piece.blocks.endIndex == piece.wanted.checksums.count else { continue }
      self.partial.version = piece.wanted.lastChangeVersion
      store.put(exchange(&self.partial, with: .empty), key: key, replacing: piece.own)
    }
    return byteCount
  }

  /// Verifies and appends the new blocks of a piece. Returns the checksum to store for each block; nil for a kept one.
  private func read(
    _ piece: Piece, from answer: inout ByteReader, into bytes: inout [UInt8]
  ) throws(SnapshotImportError) -> [UInt32?] {
    guard let isOfferRight = try? answer.read(UInt8.self) != 0 else { throw .invalid(.messageMalformed) }
    let size = self.configuration.blockSize(level: piece.wanted.key.level)
    var checksums = [UInt32?](repeating: nil, count: piece.blocks.count)
    for (number, wanted) in piece.blocks.enumerated() where !isOfferRight || !piece.request.offers(number) {
      guard let block = try? answer.readRaw(size) else { throw .invalid(.messageMalformed) }
      let (checksum, lost) = block.withUnsafeBytes { (Checksum.ofBlock($0), LostBlockPlaceholder.lostChecksum(in: $0)) }
      guard checksum == wanted.checksum || lost == wanted.checksum else { throw .invalid(.blockDamaged) }
      // The receiver may have the last intact copy.
      if lost != nil, piece.request.offers(number) { continue }
      checksums[number] = lost ?? checksum
      bytes += block
    }
    return checksums
  }
}
