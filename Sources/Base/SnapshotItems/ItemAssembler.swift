// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// Reassembles items from consecutive messages. The first bytes must be the beginning of an item.
package struct ItemAssembler: Sendable {
  package enum Fault: Error, Hashable {
    /// An item is empty, or begins before the previous one has ended.
    case lengthWrong
    case tooLarge(byteCount: Int)
    /// Some bytes belong to no item.
    case surplusBytes
  }

  private var partialItem: [UInt8] = []
  private var missingByteCount: Int = 0
  /// The size of all completed items.
  package private(set) var byteCount: Int = 0

  package init() {}

  /// Whether every item that began has arrived completely.
  package var isAtItemBoundary: Bool { self.missingByteCount == 0 }

  /// Appends the items that a message completes, also those before a fault.
  ///
  /// - Parameter lengths: the sizes of the items that begin in `bytes`.
  package mutating func add(_ bytes: Data, lengths: [UInt32], to items: inout [[UInt8]]) throws(Fault) {
    var bytes: Data = bytes
    if !self.isAtItemBoundary { self.extendPartialItem(from: &bytes, &items) }
    for length in lengths {
      guard self.isAtItemBoundary, length > 0 else { throw .lengthWrong }
      guard length <= EncodedItem.byteCountMax else { throw .tooLarge(byteCount: Int(length)) }
      self.missingByteCount = Int(length)
      self.extendPartialItem(from: &bytes, &items)
    }
    guard bytes.isEmpty else { throw .surplusBytes }
  }

  private mutating func extendPartialItem(from bytes: inout Data, _ items: inout [[UInt8]]) {
    let piece: Data = bytes.prefix(self.missingByteCount)
    bytes = bytes.dropFirst(piece.count)
    self.missingByteCount -= piece.count
    self.partialItem.append(contentsOf: piece)
    guard self.isAtItemBoundary else { return }
    self.byteCount += self.partialItem.count
    items.append(self.partialItem)
    self.partialItem = []
  }
}
