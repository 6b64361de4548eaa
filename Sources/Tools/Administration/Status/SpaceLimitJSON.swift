// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import BlocktreeClient

/// A limit on space, for output.
package struct SpaceLimitJSON: Encodable {
  /// The path of the limited directory or owner.
  var path: String
  var isOwner: Bool
  var limitBytes: UInt64
  var usedBytes: UInt64
  /// Whether existing files are still being counted. The limit does not apply yet.
  var isCounting: Bool

  package init(_ limit: SpaceLimit) {
    switch limit.scope {
    case .directory(let path): (self.path, self.isOwner) = (path, false)
    case .owner(let path): (self.path, self.isOwner) = (path, true)
    }
    self.limitBytes = limit.byteCountMax
    self.usedBytes = limit.usedByteCount
    self.isCounting = limit.isCounting
  }

  package static func table(_ limits: [SpaceLimit]) -> [String] {
    let rows = limits.map(Self.init).map { limit in
      let share = limit.limitBytes == 0 ? 100 : Double(limit.usedBytes) / Double(limit.limitBytes) * 100
      return [
        (limit.isOwner ? "files of " : "") + Terminal.escaped(limit.path), Format.size(limit.limitBytes),
        Format.size(limit.usedBytes), limit.isCounting ? "counting" : "\(Int(min(share.rounded(.up), 1e6)))%",
      ]
    }
    return Format.table([["Limit for", "Limit", "Used", "Use%"]] + rows, right: [1, 2, 3])
  }
}
