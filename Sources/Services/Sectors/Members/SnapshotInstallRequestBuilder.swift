// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
internal import SnapshotItems

/// Converts items to requests of the stream, each with up to ``SnapshotLimits/requestByteCount`` bytes.
package struct SnapshotInstallRequestBuilder: Sendable {
  private var items: ArraySlice<[UInt8]>
  /// The rest of the last item, which did not fit into the last request.
  private var rest: ArraySlice<UInt8> = []

  /// - Parameter items: encoded items, none of them empty.
  package init(_ items: [[UInt8]]) { self.items = items[...] }

  package var isAtEnd: Bool { self.items.isEmpty && self.rest.isEmpty }

  /// The next request, or nil when all items are sent.
  package mutating func next() -> Blocktree_V1_InstallRequest? {
    if self.isAtEnd { return nil }
    var request = Blocktree_V1_InstallRequest()
    var room = SnapshotLimits.requestByteCount
    self.moveBytes(to: &request, &room)
    while self.rest.isEmpty, room > 0, request.itemByteCounts.count < SnapshotLimits.itemsPerRequestMax,
      let item = self.items.popFirst()
    {
      request.itemByteCounts.append(UInt32(clamping: item.count))
      self.rest = item[...]
      self.moveBytes(to: &request, &room)
    }
    return request
  }

  private mutating func moveBytes(to request: inout Blocktree_V1_InstallRequest, _ room: inout Int) {
    let piece = self.rest.prefix(room)
    piece.withUnsafeBytes { request.items.append(contentsOf: $0) }
    room -= piece.count
    self.rest = self.rest.dropFirst(piece.count)
  }
}

/// Reassembles the items of one stream from the requests made by ``SnapshotInstallRequestBuilder``.
package struct SnapshotItemAssembler: Sendable {
  private var assembler: ItemAssembler = ItemAssembler()

  package init() {}

  /// Whether every item that began has arrived completely.
  package var isAtItemBoundary: Bool { self.assembler.isAtItemBoundary }

  /// Returns, in order, the encoded items that this request completes.
  package mutating func receive(_ request: Blocktree_V1_InstallRequest) throws(MemberError) -> [[UInt8]] {
    let found = request.itemByteCounts.count
    guard found <= SnapshotLimits.itemsPerRequestMax else {
      throw .tooLarge("item_byte_counts", limit: SnapshotLimits.itemsPerRequestMax, found: found)
    }
    guard request.items.count <= SnapshotLimits.acceptedRequestByteCountMax else {
      throw .tooLarge("items", limit: SnapshotLimits.acceptedRequestByteCountMax, found: request.items.count)
    }
    var items: [[UInt8]] = []
    do throws(ItemAssembler.Fault) {
      try self.assembler.add(request.items, lengths: request.itemByteCounts, to: &items)
    } catch {
      switch error {
      case .lengthWrong: throw .invalid(field: "item_byte_counts")
      case .tooLarge(let count): throw .tooLarge("item_byte_counts", limit: EncodedItem.byteCountMax, found: count)
      case .surplusBytes: throw .invalid(field: "items")
      }
    }
    return items
  }
}
