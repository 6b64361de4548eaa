// SPDX-License-Identifier: Apache-2.0

/// Finds expired routes without a search: it has one list of routes for each second or so of expiry.
///
/// Only the head of each list is stored here; the routes link to one another.
struct ExpiryWheel: Sendable {
  /// The first route of each list.
  private var listHeads: [UInt32]
  /// The lists up to this number are empty: their routes have expired and were removed.
  private(set) var emptyThroughListNumber: Int64 = .min

  /// Lists are reused in turn. There are enough of them that two times at most `lifetimeMax` apart never share one.
  init(lifetimeMax: Duration) {
    let spans = Self.listNumber(of: RouteTime(nanoseconds: 0) + min(max(lifetimeMax, .zero), .seconds(1 << 16)))
    // Use twice as many, so that there is time to remove old routes before their list is reused.
    var count = 64
    while count < 2 * (Int(spans) + 2) { count *= 2 }
    self.listHeads = Array(repeating: RouteTrie.none, count: count)
  }

  var byteCount: Int { self.listHeads.capacity * MemoryLayout<UInt32>.stride }
  var listCount: Int64 { Int64(self.listHeads.count) }

  /// The number of the list for an instant. Each list covers 2^30 nanoseconds.
  static func listNumber(of time: RouteTime) -> Int64 { time.nanoseconds >> 30 }

  subscript(number: Int64) -> UInt32 {
    get { self.listHeads[Int(number & (self.listCount - 1))] }
    set { self.listHeads[Int(number & (self.listCount - 1))] = newValue }
  }

  /// Records that the lists up to this one are empty.
  mutating func markEmpty(to number: Int64) {
    self.emptyThroughListNumber = max(self.emptyThroughListNumber, number)
  }
}
