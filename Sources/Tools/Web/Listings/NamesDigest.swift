// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Stands for a set of names. A form sends it back, so that "all" means the names that its page had.
package struct NamesDigest: Sendable {
  package let text: String

  package init(_ names: [String]) {
    // Swift treats two Unicode forms of a name as equal, so their bytes decide the order.
    let sorted: [String] = names.sorted { $0 == $1 ? $0.utf8.lexicographicallyPrecedes($1.utf8) : $0 < $1 }
    self.text = Digest32(sha256: Array(sorted.joined(separator: "/").utf8)).description
  }
}
