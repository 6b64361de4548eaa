// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// The calls that an event loop may begin before it must read its sockets again.
///
/// A loop is never idle between two rounds of reading, so the wall clock is enough. A session's message only starts
/// tasks, whose time comes later. So the slice also counts operations.
struct CallSlice {
  private static let duration: TimeAmount = .milliseconds(2)
  static let operationCountMax: Int = 256

  private let end: NIODeadline
  var operationCount: Int = 0
  /// Whether the loop has gone from its sockets to its tasks. The next read then belongs to a new round.
  var hasRunTasks: Bool = false

  init(at now: NIODeadline) { self.end = now + Self.duration }

  func isOver(at now: NIODeadline) -> Bool { self.operationCount >= Self.operationCountMax || now >= self.end }
}
