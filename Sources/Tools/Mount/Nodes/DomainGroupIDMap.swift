// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

/// Numbers for groups of the domain in a mount, so that programs can distinguish and copy them.
final class DomainGroupIDMap: Sendable {
  /// Debian reserves these numbers and assigns them to no group (Policy, 9.2.2). They also exist in containers.
  static let range: Range<UInt32> = 65_000..<65_534

  private struct State {
    var numbers: [TreePath: UInt32] = [:]
    var groups: [UInt32: TreePath] = [:]
  }

  private let state = Mutex(State())

  /// The number of a group, nearly always the same in each mount. `Ownership.nobody` if all numbers are taken.
  func groupID(of group: TreePath) -> UInt32 {
    self.state.withLock { state in
      if let number = state.numbers[group] { return number }
      guard state.numbers.count < Self.range.count else { return Ownership.nobody }
      // FNV-1a: Swift's own hashes differ from run to run.
      let hash = group.bytes.reduce(2_166_136_261 as UInt32) { ($0 ^ UInt32($1)) &* 16_777_619 }
      let count = UInt32(Self.range.count)
      var number = Self.range.lowerBound + hash % count
      while state.groups[number] != nil {
        number = Self.range.lowerBound + (number - Self.range.lowerBound + 1) % count
      }
      state.numbers[group] = number
      state.groups[number] = group
      return number
    }
  }

  /// The group with a number that was shown before.
  func group(_ number: UInt32) -> TreePath? { self.state.withLock { $0.groups[number] } }
}
