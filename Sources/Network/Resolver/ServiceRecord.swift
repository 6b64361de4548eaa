// SPDX-License-Identifier: Apache-2.0

/// The contents of an SRV record.
package struct ServiceRecord: Hashable, Sendable {
  /// Records with the lowest number come first.
  package let priority: UInt16
  /// Among equal priorities, the relative probability of coming first.
  package let weight: UInt16
  /// 1 to 65,535.
  package let port: UInt16
  package let target: DNSName

  package init(priority: UInt16, weight: UInt16, port: UInt16, target: DNSName) {
    self.priority = priority
    self.weight = weight
    self.port = port
    self.target = target
  }

  /// The records in the order in which to try their targets; see RFC 2782, "Usage rules".
  ///
  /// The time is quadratic in the number of records of one priority, so limit that number before.
  package static func ordered(
    _ records: [ServiceRecord], using random: inout some RandomNumberGenerator
  ) -> [ServiceRecord] {
    var ordered: [ServiceRecord] = []
    ordered.reserveCapacity(records.count)
    // Sort first, so that the result does not depend on the order of the answer.
    let sorted = records.sorted {
      ($0.priority, $0.target.description, $0.port, $0.weight) < (
        $1.priority, $1.target.description, $1.port, $1.weight
      )
    }
    var rest = sorted[...]
    while let priority = rest.first?.priority {
      let equals = rest.prefix { $0.priority == priority }.shuffled(using: &random)
      rest = rest.dropFirst(equals.count)
      // Records of weight 0 come first, in any order, so that only the number 0 selects them.
      var group = equals.filter { $0.weight == 0 } + equals.filter { $0.weight > 0 }
      while !group.isEmpty {
        var number = Int.random(in: 0...group.reduce(0) { $0 + Int($1.weight) }, using: &random)
        let index = group.firstIndex { record in
          if number <= Int(record.weight) { return true }
          number -= Int(record.weight)
          return false
        }
        // A match exists, because the number is at most the sum of all weights.
        ordered.append(group.remove(at: index ?? group.startIndex))
      }
    }
    return ordered
  }
}
