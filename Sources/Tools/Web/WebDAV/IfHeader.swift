// SPDX-License-Identifier: Apache-2.0

/// The header `If` (RFC 4918, 10.4): `(<token> ["tag"]) (Not <token>)`. Each list of conditions can refer to another
/// resource: `<http://host/dav/a> (<token>)`.
package struct IfHeader: Hashable, Sendable {
  package enum State: Hashable, Sendable {
    case token(String)
    case entityTag(String)
  }

  package struct Condition: Hashable, Sendable {
    package var isNegated: Bool
    package var state: State
  }

  package struct List: Hashable, Sendable {
    /// The URL from the header; nil for the resource of the request.
    package var resource: String?
    package var conditions: [Condition]
  }

  package private(set) var lists: [List] = []

  private static let conditionCountMax = 256

  /// Nil if the header is malformed.
  package init?(_ text: String) {
    var rest = text[...]
    var resource: String?
    var count = 0
    func skipSpace() { while rest.first == " " || rest.first == "\t" { rest.removeFirst() } }
    /// The text before `end`. Also skips `end`.
    func take(until end: Character) -> String? {
      guard let index = rest.firstIndex(of: end) else { return nil }
      defer { rest = rest[rest.index(after: index)...] }
      return String(rest[..<index])
    }
    skipSpace()
    while let first = rest.first {
      rest.removeFirst()
      if first == "<" {
        guard let name = take(until: ">") else { return nil }
        resource = name
      } else if first == "(" {
        var conditions: [Condition] = []
        skipSpace()
        while rest.first != ")" {
          let isNegated = rest.prefix(3).lowercased() == "not"
          if isNegated { rest = rest.dropFirst(3) }
          skipSpace()
          guard let open = rest.popFirst(), count < Self.conditionCountMax else { return nil }
          count += 1
          if open == "<", let token = take(until: ">") {
            conditions.append(Condition(isNegated: isNegated, state: .token(token)))
          } else if open == "[", let tag = take(until: "]") {
            conditions.append(Condition(isNegated: isNegated, state: .entityTag(tag)))
          } else {
            return nil
          }
          skipSpace()
        }
        rest.removeFirst()
        guard !conditions.isEmpty else { return nil }
        self.lists.append(List(resource: resource, conditions: conditions))
      } else {
        return nil
      }
      skipSpace()
    }
    if self.lists.isEmpty { return nil }
  }

  /// The tokens of the locks that the client claims to hold.
  package var claimedLockTokens: [String] {
    self.lists.flatMap(\.conditions).compactMap {
      if !$0.isNegated, case .token(let token) = $0.state { token } else { nil }
    }
  }

  /// The entity tags of the requested resource, of which one must match; empty if the header can hold without them.
  package var requiredEntityTags: [String] {
    let tags = self.lists.map { list in
      list.conditions.compactMap { condition -> String? in
        if !condition.isNegated, case .entityTag(let tag) = condition.state { tag } else { nil }
      }
    }
    // One true list is enough, so the tags are required only if each list has one.
    guard self.lists.allSatisfy({ $0.resource == nil }), tags.allSatisfy({ !$0.isEmpty }) else { return [] }
    return tags.flatMap(\.self)
  }

  /// Whether at least one list holds.
  package func holds(_ isTrue: (State, _ resource: String?) async throws -> Bool) async rethrows -> Bool {
    for list in self.lists {
      var holds = true
      for condition in list.conditions where holds {
        holds = try await isTrue(condition.state, list.resource) != condition.isNegated
      }
      if holds { return true }
    }
    return false
  }
}
