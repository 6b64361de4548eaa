// SPDX-License-Identifier: Apache-2.0

private import Support

/// Limits the number of connections so that no caller can use them up.
///
/// A new connection is always accepted. If the table is full, the caller with the most connections loses one. Callers
/// without a login lose theirs first, but keep a part of the table, so that they can log in and follow links.
package final class ConnectionTable: Sendable {
  package enum Caller: Hashable, Sendable {
    case anonymous(source: String)
    case person(String)
  }

  private struct Entry {
    var caller: Caller
    var isBusy: Bool = false
    var lastUse: UInt64
    let close: @Sendable () -> Void

    var isAnonymous: Bool { if case .anonymous = self.caller { true } else { false } }
  }

  private struct State {
    var entries: [ObjectIdentifier: Entry] = [:]
    var useCount: UInt64 = 0
  }

  private let countMax: Int
  private let state: Mutex<State> = Mutex(State())

  package init(countMax: Int) { self.countMax = countMax }

  /// - Parameter close: called if the connection must make room for another one.
  package func add(_ id: ObjectIdentifier, from source: String, close: @escaping @Sendable () -> Void) {
    let evicted = self.state.withLock { state in
      let victim = state.entries.count < self.countMax ? nil : self.victim(among: state.entries)
      state.useCount += 1
      state.entries[id] = Entry(caller: .anonymous(source: source), lastUse: state.useCount, close: close)
      return victim.flatMap { state.entries.removeValue(forKey: $0) }
    }
    evicted?.close()
  }

  /// - Parameter caller: nil if it is unchanged.
  package func update(_ id: ObjectIdentifier, caller: Caller? = nil, isBusy: Bool) {
    self.state.withLock { state in
      guard var entry = state.entries[id] else { return }
      state.useCount += 1
      (entry.caller, entry.isBusy, entry.lastUse) = (caller ?? entry.caller, isBusy, state.useCount)
      state.entries[id] = entry
    }
  }

  func isAnonymous(_ id: ObjectIdentifier) -> Bool { self.state.withLock { $0.entries[id]?.isAnonymous ?? true } }

  package func remove(_ id: ObjectIdentifier) { self.state.withLock { $0.entries[id] = nil } }

  private func victim(among entries: [ObjectIdentifier: Entry]) -> ObjectIdentifier? {
    let anonymous = [false, true].lazy.map { isBusy in
      entries.filter { $0.value.isAnonymous && $0.value.isBusy == isBusy }
    }
    let candidates = anonymous.first { $0.count > self.countMax / 4 } ?? entries.filter { !$0.value.isAnonymous }
    let counts = Dictionary(candidates.values.map { ($0.caller, 1) }, uniquingKeysWith: +)
    func rank(_ entry: Entry) -> (Int, Int, UInt64) {
      (-counts[entry.caller, default: 0], entry.isBusy ? 1 : 0, entry.lastUse)
    }
    return candidates.min { rank($0.value) < rank($1.value) }?.key
  }
}
