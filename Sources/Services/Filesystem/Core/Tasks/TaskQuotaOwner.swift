// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trust

/// Identifies the party that a task counts for: a principal that has begun tasks, or a directory whose credentials were
/// removed. The parties share the limits for tasks fairly. 64 bits of a digest.
struct TaskQuotaOwner: Hashable, Sendable {
  static let digitCount = 16

  /// Hexadecimal digits.
  let digits: String

  /// The party of tasks that a principal has begun.
  init(_ principal: TreePath) { self.init(hashing: "blocktree/task/principal", principal) }

  /// The party of tasks that follow the removal of credentials in a directory.
  init(removingFrom directory: TreePath) { self.init(hashing: "blocktree/task/removal", directory) }

  init(digits: String) { self.digits = digits }

  init(number: UInt64) { self.digits = Hex.text(of: number) }

  private init(hashing label: String, _ path: TreePath) {
    let digest = Digest32(sha256: Array(label.utf8) + [0] + path.bytes)
    self.init(number: digest.bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) })
  }
}

/// The reason for a task. It decides whether there is room for the task.
enum TaskReason: Hashable, Sendable {
  /// The cluster continues earlier work. There is always room.
  case cluster
  /// A principal has requested the work.
  case principal(TreePath)
  /// A principal revokes a key. There is always room, if necessary in one task for the whole home.
  case revocationBy(TreePath)

  var requester: TreePath? {
    switch self {
    case .cluster: nil
    case .principal(let path), .revocationBy(let path): path
    }
  }
}
