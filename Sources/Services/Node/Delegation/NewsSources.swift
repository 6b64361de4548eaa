// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// The nodes of one directory that this node asks for revocations.
///
/// A node stays here after its cluster has stopped listing it, because that list may come from an old image of a
/// removed node. Only a statement or the limit removes it.
struct NewsSources: Sendable {
  enum Outcome: Hashable, Sendable {
    case answered
    /// A statement makes the credential of the answering node void.
    case void
    case failed
  }

  static let listedCountMax: Int = 32
  static let unlistedCountMax: Int = 16

  private var listed: [KnownProcess] = []
  /// Those that left the list last come first.
  private var unlisted: [KnownProcess] = []

  var nodes: [KnownProcess] { self.listed + self.unlisted }

  mutating func setListed(_ processes: [KnownProcess]) {
    let present: [KnownProcess] = Array(processes.filter { !$0.addresses.isEmpty }.prefix(Self.listedCountMax))
    let paths: Set<TreePath> = Set(present.map(\.path))
    self.unlisted = Array(self.nodes.filter { !paths.contains($0.path) }.prefix(Self.unlistedCountMax))
    self.listed = present
  }

  /// Takes the outcomes of one round.
  ///
  /// - Parameter revoked: the paths with a revocation. Such a path may have a new key since.
  /// - Returns: the unlisted nodes that have answered, if the list names a void node and so cannot be trusted.
  mutating func record(_ outcomes: [KnownProcess: Outcome], revoked: Set<TreePath>) -> [KnownProcess] {
    self.unlisted.removeAll { outcomes[$0] == .void || (outcomes[$0] == .failed && revoked.contains($0.path)) }
    guard self.listed.contains(where: { outcomes[$0] == .void }) else { return [] }
    return self.unlisted.filter { outcomes[$0] == .answered }
  }
}
