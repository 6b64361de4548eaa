// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// Output for programs. Most commands print one JSON document. Times are RFC 3339 in UTC, modes have four octal digits,
/// and bytes are base64.
package enum JSONOutput {
  package static func text(_ value: some Encodable, pretty: Bool = true) throws -> String {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    if pretty { encoder.outputFormatting.insert(.prettyPrinted) }
    return String(decoding: try encoder.encode(value), as: UTF8.self)
  }

  static func print(_ value: some Encodable) throws {
    try CommandOutput.write(try self.text(value) + "\n")
  }
}

/// Prints a JSON array one element at a time, without storing it.
struct JSONArrayWriter {
  private var isEmpty = true

  mutating func append(_ value: some Encodable) throws {
    try CommandOutput.write(self.isEmpty ? "[\n" : ",\n")
    self.isEmpty = false
    try CommandOutput.write(try JSONOutput.text(value, pretty: false))
  }

  func finish() throws {
    try CommandOutput.write(self.isEmpty ? "[]\n" : "\n]\n")
  }
}
