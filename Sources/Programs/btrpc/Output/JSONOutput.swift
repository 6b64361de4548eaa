// SPDX-License-Identifier: Apache-2.0

internal import Trees

extension JSONOutput {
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
