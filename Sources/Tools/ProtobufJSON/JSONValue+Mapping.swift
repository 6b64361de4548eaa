// SPDX-License-Identifier: Apache-2.0

internal import JSONSyntax

extension JSONValue {
  /// The number, with or without quotes.
  var number: JSONNumber? {
    if case .string(let bytes) = self.content { JSONNumber(bytes[...]) } else { JSONNumber(self.source) }
  }

  func members() throws -> [Member] {
    guard case .object(let members) = self.content else { throw MappingError("must be an object, in { and }") }
    return members
  }
}
