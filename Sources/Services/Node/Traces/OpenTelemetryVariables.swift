// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// The environment variables of OpenTelemetry, read as its specification requires: an empty variable counts as unset.
struct OpenTelemetryVariables {
  /// A variable that is set.
  struct Variable {
    let name: String
    let value: String
  }

  let environment: [String: String]

  /// The first of these variables that is set. Name the one for traces before the one for all signals.
  func first(_ names: String...) -> Variable? {
    for name in names {
      if let value = self.environment[name], !value.isEmpty { return Variable(name: name, value: value) }
    }
    return nil
  }
}

/// An HTTP header, or an attribute of a process.
package struct NamedValue: Hashable, Sendable {
  package let name: String
  package let value: String

  /// Whether name and value can be sent as an HTTP header.
  var isValidHeader: Bool {
    self.name.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && $0 != UInt8(ascii: ":") }
      && self.value.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f }
  }
}

extension OpenTelemetryVariables.Variable {
  static let listSyntaxHint = "name=value,name=value"
  private static let listCountMax = 128

  /// Reads the value as a list, percent-encoded as in W3C Baggage. Nil when it is malformed or has over 128 entries.
  var list: [NamedValue]? {
    var list: [NamedValue] = []
    for entry in self.value.split(separator: ",") {
      let entry = entry.trimmingCharacters(in: .whitespaces)
      // The entry is empty after a comma at the end, for example.
      if entry.isEmpty { continue }
      let parts = entry.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map {
        $0.trimmingCharacters(in: .whitespaces).removingPercentEncoding
      }
      guard parts.count == 2, let name = parts[0], !name.isEmpty, let value = parts[1], list.count < Self.listCountMax
      else { return nil }
      list.append(NamedValue(name: name, value: value))
    }
    return list
  }
}
