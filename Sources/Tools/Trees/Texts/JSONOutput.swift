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
}
