// SPDX-License-Identifier: Apache-2.0

internal import FUSE
private import Support

/// Keeps programs from opening a file for writing while its ``FormerContent`` is stored again. Another instance
/// delays all openings while a ``LargeFileEmptier`` replaces the file.
final class RestoreExclusion: Sendable {
  private struct State {
    var restoring: Set<FUSENode> = []
    /// Has one element for each request in progress.
    var opening: [FUSENode] = []
  }

  private static let pollInterval: Duration = .milliseconds(10)

  private let state: Mutex<State> = Mutex(State())

  /// False if the file is being opened or restored.
  ///
  /// - Parameter count: the number of openings in progress that are the caller's own.
  func beginRestore(of node: FUSENode, besideOpenings count: Int = 0) -> Bool {
    self.state.withLock { state in
      if state.opening.count(where: { $0 == node }) > count { return false }
      return state.restoring.insert(node).inserted
    }
  }

  func endRestore(of node: FUSENode) { self.state.withLock { _ = $0.restoring.remove(node) } }

  /// Waits for a restore in progress.
  func beginOpening(_ node: FUSENode) async throws {
    while !self.tryBeginOpening(node) { try await Task.sleep(for: Self.pollInterval) }
  }

  func tryBeginOpening(_ node: FUSENode) -> Bool {
    self.state.withLock { state in
      if state.restoring.contains(node) { return false }
      state.opening.append(node)
      return true
    }
  }

  func endOpening(_ node: FUSENode) {
    self.state.withLock { state in
      guard let index = state.opening.firstIndex(of: node) else { return }
      state.opening.remove(at: index)
    }
  }
}
