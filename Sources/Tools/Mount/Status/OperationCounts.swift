// SPDX-License-Identifier: Apache-2.0

package import FUSE
private import Glibc

/// The finished and running operations of a mount. Times are nanoseconds of one clock, which the caller chooses.
package struct OperationCounts: Sendable {
  /// A running operation.
  package struct Ticket: Sendable { fileprivate let index: Int }

  package struct Finished: Hashable, Sendable {
    package fileprivate(set) var times = DurationHistogram()
    /// Number of failed operations. A missing file, attribute or hole is a normal answer and does not count.
    package fileprivate(set) var errorCount: UInt64 = 0
  }

  package struct Running: Hashable, Sendable {
    package let kind: OperationKind
    package let node: FUSENode
    /// The name in the directory `node`.
    package let name: [UInt8]?
    /// The id of the calling thread; 0 if this process cannot see it.
    package let thread: UInt32
    package let since: UInt64
  }

  private var finished = [Finished](repeating: Finished(), count: OperationKind.allCases.count)
  /// Slots are reused, so there are never more slots than the highest number of concurrent operations, which is
  /// limited.
  private var slots: [Running?] = []
  private var freeOperationSlots: [Int] = []
  package private(set) var readByteCount: UInt64 = 0
  package private(set) var writtenByteCount: UInt64 = 0

  package init() {}

  package subscript(kind: OperationKind) -> Finished { self.finished[kind.rawValue] }

  /// The running operations, the oldest first.
  package var running: [Running] { self.slots.compactMap(\.self).sorted { $0.since < $1.since } }

  package mutating func begin(_ request: FUSERequest, at now: UInt64) -> Ticket {
    let waiting = Running(
      kind: OperationKind(request.operation), node: request.node, name: request.operation.name,
      thread: request.callingThreadID,
      since: now)
    guard let index = self.freeOperationSlots.popLast() else {
      self.slots.append(waiting)
      return Ticket(index: self.slots.count - 1)
    }
    self.slots[index] = waiting
    return Ticket(index: index)
  }

  /// Records the end of an operation: its duration, errors and bytes. Call this once for each ticket.
  package mutating func end(_ ticket: Ticket, _ reply: FUSEReply, at now: UInt64) {
    guard let ended = self.slots[ticket.index] else { return }
    self.slots[ticket.index] = nil
    self.freeOperationSlots.append(ticket.index)
    self.finished[ended.kind.rawValue].times.add((max(now, ended.since) - ended.since) / 1000)
    switch reply {
    // The kernel repeats these calls after a new lookup.
    case .failed(ESTALE) where ended.kind == .open || ended.kind == .opendir: break
    case .failed(let number) where ![ENOENT, ENODATA, ENXIO].contains(number):
      self.finished[ended.kind.rawValue].errorCount += 1
    case .lastKnownEntry: self.finished[ended.kind.rawValue].errorCount += 1
    case .bytes(let bytes) where ended.kind == .read: self.readByteCount += UInt64(bytes.count)
    case .written(let count): self.writtenByteCount += UInt64(max(count, 0))
    default: break
    }
  }
}
