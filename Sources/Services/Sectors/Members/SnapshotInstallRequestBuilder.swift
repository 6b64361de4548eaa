// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation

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
  /// The item that has not arrived completely.
  private var incomplete: [UInt8] = []
  private var remainingItemByteCount = 0

  package init() {}

  /// Whether every item that began has arrived completely.
  package var isAtItemBoundary: Bool { self.remainingItemByteCount == 0 }

  /// Returns, in order, the encoded items that this request completes.
  package mutating func receive(_ request: Blocktree_V1_InstallRequest) throws(MemberError) -> [[UInt8]] {
    let found = request.itemByteCounts.count
    guard found <= SnapshotLimits.itemsPerRequestMax else {
      throw .tooLarge("item_byte_counts", limit: SnapshotLimits.itemsPerRequestMax, found: found)
    }
    guard request.items.count <= SnapshotLimits.acceptedRequestByteCountMax else {
      throw .tooLarge("items", limit: SnapshotLimits.acceptedRequestByteCountMax, found: request.items.count)
    }
    var bytes = request.items[...]
    var items: [[UInt8]] = []
    if self.remainingItemByteCount > 0 { self.completeItem(from: &bytes, &items) }
    for byteCount in request.itemByteCounts {
      guard self.remainingItemByteCount == 0, byteCount > 0 else { throw .invalid(field: "item_byte_counts") }
      guard byteCount <= SnapshotLimits.itemByteCountMax else {
        throw .tooLarge("item_byte_counts", limit: SnapshotLimits.itemByteCountMax, found: Int(byteCount))
      }
      self.remainingItemByteCount = Int(byteCount)
      self.completeItem(from: &bytes, &items)
    }
    guard bytes.isEmpty else { throw .invalid(field: "items") }
    return items
  }

  private mutating func completeItem(from bytes: inout Data, _ items: inout [[UInt8]]) {
    let piece = bytes.prefix(self.remainingItemByteCount)
    bytes = bytes.dropFirst(piece.count)
    self.remainingItemByteCount -= piece.count
    self.incomplete.append(contentsOf: piece)
    if self.remainingItemByteCount == 0 {
      items.append(self.incomplete)
      self.incomplete = []
    }
  }
}
