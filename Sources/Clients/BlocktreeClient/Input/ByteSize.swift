// SPDX-License-Identifier: Apache-2.0

/// Parses sizes that people type, in all forms that the programs print.
package enum ByteSize {
  /// The accepted forms, for errors.
  package static let form: String = "a size such as 4096, 64K or 1.5 GiB"

  private static let textByteCountMax: Int = 64

  /// Returns the number of bytes, rounded down; nil if the text is malformed or the number is too large.
  ///
  /// `K`, `KB` and `KiB` are all 1,024 bytes; likewise up to `E`, in any case. Of `1.1 KiB (1,025 bytes)`, the
  /// exact number counts.
  ///
  /// - Parameter defaultUnit: the bytes for which a number without a unit stands. Such a number must be whole.
  package static func parse(_ text: String, defaultUnit: UInt64 = 1) -> UInt64? {
    guard text.utf8.count <= self.textByteCountMax else { return nil }
    if text.last == ")", let open = text.firstIndex(of: "(") {
      return self.parse(String(text[..<open])).flatMap { _ in self.parse(String(text[open...].dropFirst().dropLast())) }
    }
    let text = text.lowercased().dropFirst(text.first == "+" ? 1 : 0)
    let number = text.prefix { "0123456789.,".contains($0) }
    let name = String(text[number.endIndex...].filter { $0 != " " })
    guard let unit = name.isEmpty ? defaultUnit : self.unit(name) else { return nil }
    if unit == 1 { return self.wholeNumber(grouped: number) }
    let parts = number.split(separator: ".", omittingEmptySubsequences: false)
    guard parts.count <= (name.isEmpty ? 1 : 2), !parts.contains(""), let digits = UInt64(parts.joined()) else {
      return nil
    }
    return UInt64(exactly: parts.dropFirst().joined().reduce(UInt128(digits) * UInt128(unit)) { size, _ in size / 10 })
  }

  private static func unit(_ name: String) -> UInt64? {
    if ["b", "byte", "bytes"].contains(name) { return 1 }
    guard ["", "b", "i", "ib"].contains(name.dropFirst()) else { return nil }
    return Array("kmgtpe").firstIndex { $0 == name.first }.map { (index: Int) -> UInt64 in 1_024 << (10 * index) }
  }

  /// Commas must separate thousands, so that a decimal comma is not misread.
  private static func wholeNumber(grouped text: Substring) -> UInt64? {
    let groups = text.split(separator: ",", omittingEmptySubsequences: false)
    return groups.first != "" && groups.dropFirst().allSatisfy { $0.count == 3 } ? UInt64(groups.joined()) : nil
  }
}
