// SPDX-License-Identifier: Apache-2.0

/// Judges reads of a ``QuietTree`` whose changes are made one after the other.
///
/// A read must show a state that is no older than the last change that was acknowledged, or that any read had shown,
/// when the read began. With one change at a time, this is linearizability, and needs no search. As in Linux, two
/// things are not atomic:
/// - Each name of a path, and then the attributes, can come from a later state than the step before.
/// - A mount can show the former state until its own change returns, because the kernel moves its names only then.
struct QuietLedger: Sendable {
  enum Read: Hashable, Sendable {
    case stat([String])
    /// Lists a subdirectory; nil for the top.
    case list(String?)

    static let all: [Read] =
      QuietTree.fileNames.map { .stat([$0]) } + [.list(nil)]
      + QuietTree.subdirectoryNames.flatMap { [Read.stat([$0, QuietTree.innerFile.name]), .list($0)] }
  }

  enum Outcome: Hashable, Sendable {
    case size(Int)
    case names(Set<String>)
    case missing, denied
  }

  private typealias Step = (outcome: Outcome, index: Int)

  private var states = [QuietTree()]
  private var acknowledgedIndex = 0
  private var shownIndex = 0
  /// The person whose mount makes the last change; nil if a client makes it.
  private var changingMount: Role?

  /// The state after all changes, including an unacknowledged one.
  var latest: QuietTree { self.states[self.states.count - 1] }

  /// False while a change is unacknowledged. A failed change can still happen at any time, so no other may follow.
  var isSettled: Bool { self.acknowledgedIndex == self.states.count - 1 }

  mutating func begin(_ change: QuietTree.Change, inMountOf role: Role?) {
    self.states.append(self.latest.applying(change))
    self.changingMount = role
  }

  mutating func acknowledge() { self.acknowledgedIndex = self.states.count - 1 }

  /// The index of the oldest state that a read may show if it begins now.
  func oldestIndex(for role: Role) -> Int {
    role == self.changingMount ? self.acknowledgedIndex : max(self.acknowledgedIndex, self.shownIndex)
  }

  /// Notes a read that ends now.
  ///
  /// - Returns: nil if the outcome is right; otherwise the right ones.
  mutating func note(_ outcome: Outcome, of read: Read, by role: Role, since index: Int) -> Set<Outcome>? {
    let steps = self.outcomes(of: read, by: role, since: index)
    guard let shown = steps.filter({ $0.outcome == outcome }).map(\.index).min() else {
      return Set(steps.map(\.outcome))
    }
    self.shownIndex = max(self.shownIndex, shown)
    return nil
  }

  private func outcomes(of read: Read, by role: Role, since start: Int) -> [Step] {
    let (subdirectory, name): (String?, String?) =
      switch read {
      case .stat(let path): (path.dropLast().first, path.last)
      case .list(let subdirectory): (subdirectory, nil)
      }
    let isInner = subdirectory != nil
    /// The outcomes if the next step sees any state from `start` on.
    func step(from start: Int, mayBeDenied: Bool, _ body: (QuietTree, Int) -> [Step]) -> [Step] {
      (start..<self.states.count).flatMap { index -> [Step] in
        mayBeDenied && self.states[index].isClosed ? [(.denied, index)] : body(self.states[index], index)
      }
    }
    let mayBeDenied = isInner && role != .owner
    func readDirectory(from start: Int) -> [Step] {
      step(from: start, mayBeDenied: mayBeDenied) { tree, index in
        guard let name else { return [(.names(tree.names(inSubdirectory: isInner)), index)] }
        guard let file = tree.files[.init(name: name, isInSubdirectory: isInner)] else { return [(.missing, index)] }
        return step(from: index, mayBeDenied: mayBeDenied) { [(.size($0.sizes[file] ?? 0), $1)] }
      }
    }
    guard isInner else { return readDirectory(from: start) }
    return step(from: start, mayBeDenied: false) { tree, index in
      tree.subdirectory == subdirectory ? readDirectory(from: index) : [(.missing, index)]
    }
  }
}
