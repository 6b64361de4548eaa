// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import Support

/// The part of an upload that the cluster has not confirmed yet. Its limit bounds the bytes that are sent twice, and
/// the memory for a source that can be read only once.
final class UploadWindow: Sendable {
  /// Enough for two large commits in flight, and the pieces that a process holds back.
  static let byteCountMax: Int = 24 << 20

  private struct Entry {
    let start: UInt64
    var end: UInt64
    /// Zeros follow the data.
    var dataByteCount: Int
    /// Empty if the source can be read again.
    var data: Data
  }

  private struct State: StateWithWaiters {
    var entries: [Entry] = []
    var dataByteCount: Int = 0
    var start: UInt64 = 0
    /// The position up to which the present call has taken the data.
    var taken: UInt64 = 0
    var isComplete: Bool = false
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0

    var end: UInt64 { self.entries.last?.end ?? self.start }
  }

  private let keepsData: Bool
  private let state: Mutex<State>

  init(keepsData: Bool, start: UInt64) {
    self.keepsData = keepsData
    self.state = Mutex(State(start: start, taken: start))
  }

  /// The first unconfirmed byte.
  var start: UInt64 { self.state.withLock { $0.start } }
  var end: UInt64 { self.state.withLock { $0.end } }

  /// Whether all data was sent, and the source could add more.
  var waitsForSource: Bool {
    self.keepsData
      && self.state.withLock { $0.taken == $0.end && !$0.isComplete && $0.dataByteCount < Self.byteCountMax }
  }

  /// Adds the next part when there is room. Kept data stays only a little ahead of the connection.
  func append(_ part: DataWithTrailingHole) async throws {
    try await self.wait {
      $0.dataByteCount < Self.byteCountMax && (!self.keepsData || $0.end - $0.taken < 4 * FileWriter.messageByteCount)
    }
    let data: Data = self.keepsData ? part.data : Data()
    self.change { state in
      state.dataByteCount += part.data.count
      // Join small parts, so that the entries stay few.
      let joins: Bool =
        state.entries.last.map {
          $0.end - $0.start == $0.dataByteCount && $0.dataByteCount < FileWriter.messageByteCount / 2
        } ?? false
      if joins, var last = state.entries.popLast() {
        last.data.append(data)
        (last.end, last.dataByteCount) = (last.end + part.byteCount, last.dataByteCount + part.data.count)
        state.entries.append(last)
      } else {
        state.entries.append(
          Entry(start: state.end, end: state.end + part.byteCount, dataByteCount: part.data.count, data: data))
      }
    }
  }

  func finish() { self.change { $0.isComplete = true } }

  /// The next kept part for the present call; nil at the end of the source.
  func next() async throws -> DataWithTrailingHole? {
    try await self.wait { $0.taken < $0.end || $0.isComplete }
    return self.change { state in
      guard state.taken < state.end, let entry = state.entries.last(where: { $0.start <= state.taken }) else {
        return nil
      }
      let data: Data = entry.data.dropFirst(Int(min(state.taken - entry.start, UInt64(entry.data.count))))
      defer { state.taken = entry.end }
      return DataWithTrailingHole(data: data, trailingZeros: entry.end - state.taken - UInt64(data.count))
    }
  }

  /// Forgets the bytes before a position. Returns false if the position is outside of the sent part of the window.
  @discardableResult
  func confirm(upTo position: UInt64) -> Bool {
    self.change { state in
      guard position >= state.start, position <= (self.keepsData ? state.taken : state.end) else { return false }
      let count: Int = state.entries.prefix { $0.end <= position }.count
      state.dataByteCount -= state.entries.prefix(count).reduce(0) { $0 + $1.dataByteCount }
      state.entries.removeFirst(count)
      state.start = position
      return true
    }
  }

  /// Prepares for a call that begins at a position. With kept data, that must be ``start``.
  func rewind(to position: UInt64) {
    self.change { state in
      if !self.keepsData { (state.entries, state.dataByteCount, state.start) = ([], 0, position) }
      state.taken = state.start
    }
  }

  private func wait(until condition: @Sendable (State) -> Bool) async throws {
    while !self.state.withLock({ condition($0) }), !Task.isCancelled { await self.state.wait(unless: condition) }
    try Task.checkCancellation()
  }

  private func change<Value: Sendable>(_ body: (inout State) -> Value) -> Value {
    let (value, waiters): (Value, [UInt64: CheckedContinuation<Void, Never>]) = self.state.withLock { state in
      defer { state.waiters = [:] }
      return (body(&state), state.waiters)
    }
    for waiter in waiters.values { waiter.resume() }
    return value
  }
}
