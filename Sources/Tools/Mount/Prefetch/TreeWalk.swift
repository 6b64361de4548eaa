// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Follows a series of accesses, and predicts the next ones from the cached names.
///
/// It expects a depth-first walk that stays in the smallest tree that contains all accesses of the series.
struct TreeWalk: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// A file or directory on the walk.
  struct Step: Sendable {
    let id: FileID
    let path: TreePath

    var reference: PathAndFileID { PathAndFileID(self.path, .init(self.id)) }
  }

  /// The orders in which programs visit the names of a directory.
  private enum Order: CaseIterable {
    /// As the mount lists a directory from its cache.
    case cached
    /// As the domain has listed the directory.
    case received
    case sorted
  }

  /// A longer pause ends a series.
  static let pauseMax: Duration = .seconds(5)
  /// The most names to remember, and to examine for one prediction.
  private static let nameCountMax: Int = 32_768
  private static let depthMax: Int = 64

  private var last: (step: Step, time: Instant)?
  /// The access before the last one; nil if the series has only one.
  private var previous: TreePath?
  /// The number of path components that all accesses share.
  private var sharedDepth: Int = 0
  private var visited: Set<FileID> = []
  private var order: Order = .received
  private var receivedNames: [FileID: [PathComponent]] = [:]
  private var receivedNameCount: Int = 0

  mutating func visit(_ step: Step, at now: Instant) {
    if let last, now - last.time < Self.pauseMax {
      self.previous = last.step.path
      self.sharedDepth = min(self.sharedDepth, Self.sharedDepth(last.step.path, step.path))
    } else {
      (self.previous, self.sharedDepth, self.visited) = (nil, step.path.depth, [])
    }
    if self.visited.count >= Self.nameCountMax { self.visited = [] }
    self.visited.insert(step.id)
    self.last = (step, now)
  }

  /// Notes the order of a page that a program gets from the domain.
  mutating func recordOrder(of page: DirectoryPage, in directory: FileID, isFirst: Bool) {
    if self.receivedNameCount >= Self.nameCountMax { (self.receivedNames, self.receivedNameCount) = ([:], 0) }
    if isFirst { self.receivedNames[directory] = [] }
    self.receivedNames[directory]?.append(contentsOf: page.entries.compactMap { try? PathComponent($0.name) })
    self.receivedNameCount += page.entries.count + 1
  }

  /// Passes the unvisited entries of one type to `take`, the most likely first, until it returns false.
  mutating func predict(_ type: FileType, in cache: LeaseCache, _ take: (Step) -> Bool) {
    guard let previous, var child = self.last?.step else { return }
    let forkDepth: Int = Self.sharedDepth(previous, child.path)
    var levels: [(directory: Step, name: PathComponent)] = []
    while child.path.depth > self.sharedDepth, let name = child.path.last, let path = child.path.parent,
      let id = cache.directory(describing: child.id), cache.directories[id]?.files[name]?.id == child.id
    {
      child = Step(id: id, path: path)
      levels.append((child, name))
      self.visited.insert(id)
      if path.depth == forkDepth, let former = previous.components.dropFirst(forkDepth).first {
        self.order = self.likeliestOrder(from: former, to: name, in: id, cache)
      }
    }
    var remainingCount: Int = Self.nameCountMax
    func search(_ directory: Step, after name: PathComponent?, depth: Int) -> Bool {
      guard depth < Self.depthMax, let files = cache.directories[directory.id]?.files else { return true }
      let names: [PathComponent] = self.names(in: directory.id, self.order, cache)
      let start: Int = name.flatMap(names.firstIndex) ?? 0
      // Earlier names come last: some programs visit all files of a directory before its subdirectories.
      for name in [names[start...], names[..<start]].joined() {
        remainingCount -= 1
        guard remainingCount > 0 else { return false }
        guard let target = files[name], target.type == type || target.type == .directory,
          !self.visited.contains(target.id), let path = try? directory.path.appending(name)
        else { continue }
        let step: Step = Step(id: target.id, path: path)
        if target.type == type, !take(step) { return false }
        if target.type == .directory, !search(step, after: nil, depth: depth + 1) { return false }
      }
      return true
    }
    for level in levels where !search(level.directory, after: level.name, depth: 0) { return }
  }

  /// The order in which `name` follows `former` soonest. The present order wins a tie.
  private func likeliestOrder(
    from former: PathComponent, to name: PathComponent, in directory: FileID, _ cache: LeaseCache
  ) -> Order {
    func distance(in order: Order) -> Int {
      // Counting is cheaper than sorting.
      let names: [PathComponent] = self.names(in: directory, order == .sorted ? .cached : order, cache)
      if order == .sorted { return former < name ? names.count { former < $0 && $0 <= name } : .max }
      guard let start = names.firstIndex(of: former), let end = names[start...].firstIndex(of: name) else {
        return .max
      }
      return end - start
    }
    let orders: [Order] = [self.order] + Order.allCases.filter { $0 != self.order }
    return zip(orders, orders.map(distance)).min { $0.1 < $1.1 }?.0 ?? self.order
  }

  private func names(in directory: FileID, _ order: Order, _ cache: LeaseCache) -> [PathComponent] {
    if order == .received, let names = self.receivedNames[directory] { return names }
    let names: [PathComponent] = cache.directories[directory].map { Array($0.files.keys) } ?? []
    return order == .sorted ? names.sorted() : names
  }

  private static func sharedDepth(_ first: TreePath, _ second: TreePath) -> Int {
    zip(first.components, second.components).prefix { $0 == $1 }.count
  }
}
