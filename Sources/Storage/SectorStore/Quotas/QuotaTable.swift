// SPDX-License-Identifier: Apache-2.0

/// The limits of a store, decoded for quick access. The store also has each limit as a fact.
struct QuotaTable: Sendable {
  private var quotas: [QuotaScope: Quota] = [:]
  /// Whether there are limits for owners.
  private(set) var hasOwnerQuotas = false
  /// Whether there are limits for directories.
  private(set) var hasDirectoryQuotas = false

  init() {}

  init(_ quotas: some Sequence<Quota>) { for quota in quotas { self[quota.scope] = quota } }

  /// Reads the limits from the facts of a store.
  init(facts: [String: [UInt8]]) throws(StoreError) {
    for (key, value) in facts where key.hasPrefix(Quota.factPrefix) {
      guard let quota = Quota(bytes: value), quota.factKey == key else { throw .damaged(.fact(key)) }
      self[quota.scope] = quota
    }
  }

  var isEmpty: Bool { self.quotas.isEmpty }
  var all: some Collection<Quota> { self.quotas.values }

  subscript(scope: QuotaScope) -> Quota? {
    get { self.quotas[scope] }
    set {
      let isKnown = self.quotas.updateOrRemove(newValue, forKey: scope)
      guard isKnown != (newValue != nil) else { return }
      self.hasOwnerQuotas = self.quotas.keys.contains { if case .owner = $0 { true } else { false } }
      self.hasDirectoryQuotas = self.quotas.keys.contains { if case .directory = $0 { true } else { false } }
    }
  }

  /// The limit for a scope; nil if there is none, or if it has not counted inodes up to this number yet.
  func quota(_ scope: QuotaScope, counting inode: UInt64) -> Quota? {
    guard let quota = self.quotas[scope], quota.countedThrough >= inode else { return nil }
    return quota
  }
}

extension Dictionary {
  /// Sets or removes a value. Returns whether there was one before.
  fileprivate mutating func updateOrRemove(_ value: Value?, forKey key: Key) -> Bool {
    guard let value else { return self.removeValue(forKey: key) != nil }
    return self.updateValue(value, forKey: key) != nil
  }
}

/// The effect of a log entry on one limit.
enum QuotaUpdate: Sendable {
  case put(Quota)
  case remove(Quota)
}
