// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// Parses the sizes in options.
enum SizeArgument {
  /// Returns the number of bytes.
  ///
  /// - Parameter unit: the bytes for which a number without a unit stands.
  static func parse(_ text: String, unit: UInt64 = 1, in range: ClosedRange<UInt64> = 0...UInt64.max) throws -> UInt64 {
    guard let size = ByteSize.parse(text, defaultUnit: unit) else { throw ValidationError("Use \(ByteSize.form).") }
    guard range.contains(size) else {
      throw ValidationError("Use a size from \(Format.size(range.lowerBound)) to \(Format.size(range.upperBound)).")
    }
    return size
  }
}
