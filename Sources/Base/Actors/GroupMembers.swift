// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The members of a group, without their message type. Choosing a member needs no generic code, which is slow when it
/// is not specialised; see `ReplyToken`.
final class GroupMembers: Sendable {
  private struct BalancingState {
    var cells: [ActorCell] = []
    var random: ActorRandom
  }

  private let countMax: Int
  private let state: Mutex<BalancingState>

  init(in runtime: ActorRuntime) {
    self.countMax = runtime.limits.groupMemberCountMax
    self.state = Mutex(BalancingState(random: ActorRandom(seed: runtime.newSeed())))
  }

  /// The members, in the order in which they joined.
  var cells: [ActorCell] { self.state.withLock { $0.cells } }

  func addIfAbsent(_ member: ActorCell) throws(GroupError) {
    let added = self.state.withLock { state -> Bool? in
      if state.cells.contains(where: { $0 === member }) { return false }
      guard state.cells.count < self.countMax else { return nil }
      state.cells.append(member)
      return true
    }
    guard let added else { throw .tooManyMembers }
    // If the member has ended already, this calls back at once.
    if added { member.observe(EndCallback { [weak self] in self?.leave(member) }) }
  }

  func leave(_ member: ActorCell) { self.state.withLock { $0.cells.removeAll { $0 === member } } }

  /// All members, beginning with the preferred one for the next message.
  func membersInOfferOrder() -> [ActorCell] {
    let (cells, first, second) = self.state.withLock { state -> ([ActorCell], Int, Int) in
      let count = state.cells.count
      guard count > 1 else { return (state.cells, 0, 0) }
      let first = Int.random(in: 0..<count, using: &state.random)
      let other = Int.random(in: 0..<(count - 1), using: &state.random)
      return (state.cells, first, other < first ? other : other + 1)
    }
    guard cells.count > 1 else { return cells }
    let start = cells[first].pendingMessageCount <= cells[second].pendingMessageCount ? first : second
    return Array(cells[start...] + cells[..<start])
  }
}
