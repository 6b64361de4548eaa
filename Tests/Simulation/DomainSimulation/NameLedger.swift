// SPDX-License-Identifier: Apache-2.0

/// The names in a directory, as far as answers have shown them. Each name is a number, and is created at most once.
///
/// A change without an answer may take effect at any later time.
struct NameLedger: Sendable {
  private struct Life {
    var inode: UInt64?
    /// When an answer first showed that the name was created.
    var created: UInt64?
    var mayBeRemoved = false
    /// When an answer first showed that the name was removed.
    var removed: UInt64?
  }

  private var lives: [Life] = []
  private var lastMoment: UInt64 = 0

  /// All names whose creation has begun.
  var names: Range<Int> { self.lives.indices }
  /// The names that exist, or may exist.
  var remainingNames: [Int] { self.names.filter { self.lives[$0].removed == nil } }

  /// Numbers the present moment.
  mutating func now() -> UInt64 {
    self.lastMoment += 1
    return self.lastMoment
  }

  /// Returns a new name. Call this before the request that creates it.
  ///
  /// - Parameter source: the name that is renamed to it.
  mutating func beginCreation(from source: Int? = nil) -> Int {
    self.lives.append(Life(inode: source.flatMap { self.lives[$0].inode }))
    return self.lives.count - 1
  }

  /// Call this before a request that removes or renames a name. Only one such request may run for each name.
  ///
  /// - Returns: whether the request must find the name.
  mutating func beginRemoval(of name: Int) -> Bool {
    defer { self.lives[name].mayBeRemoved = true }
    return self.lives[name].created != nil && !self.lives[name].mayBeRemoved
  }

  mutating func noteRemoval(of name: Int) {
    let now = self.now()
    self.lives[name].removed = self.lives[name].removed ?? now
  }

  /// Notes the answer to a request that began at the moment `began`, and has just ended.
  ///
  /// - Parameter inode: the file that had the name; nil if the name was missing.
  /// - Returns: why this answer is wrong; nil if it is possible.
  mutating func note(_ name: Int, inode: UInt64?, since began: UInt64) -> String? {
    guard self.names.contains(name) else { return inode == nil ? nil : "name \(name) was never created" }
    let (life, now) = (self.lives[name], self.now())
    guard let inode else {
      guard let created = life.created, created < began else { return nil }
      guard life.mayBeRemoved else { return "name \(name) is missing" }
      self.noteRemoval(of: name)
      return nil
    }
    if let removed = life.removed, removed < began { return "name \(name) exists after its removal" }
    if let known = life.inode, known != inode { return "name \(name) has inode \(inode), not \(known)" }
    (self.lives[name].inode, self.lives[name].created) = (inode, life.created ?? now)
    return nil
  }

  /// Notes all pages of a listing that began at the moment `began`, and has just ended.
  ///
  /// - Parameter mayRepeat: whether the directory may have changed its format between two pages.
  /// - Returns: everything that is wrong with the listing.
  mutating func note(listing: [(name: Int, inode: UInt64)], since began: UInt64, mayRepeat: Bool) -> [String] {
    var (listed, problems): (Set<Int>, [String?]) = ([], [])
    for (name, inode) in listing {
      if !listed.insert(name).inserted, !mayRepeat { problems.append("name \(name) is repeated") }
      problems.append(self.note(name, inode: inode, since: began))
    }
    for name in self.names where !listed.contains(name) { problems.append(self.note(name, inode: nil, since: began)) }
    return problems.compactMap(\.self)
  }
}
