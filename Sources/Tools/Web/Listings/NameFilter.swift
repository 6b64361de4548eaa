// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// Finds names that contain a text, regardless of case, accents and Unicode form.
package struct NameFilter: Sendable {
  private let wanted: [UInt8]

  /// Letters whose strokes Unicode does not decompose, and the apostrophes that phones type.
  private static let plainForms: [Unicode.Scalar: Unicode.Scalar] = ["ł": "l", "ø": "o", "đ": "d", "’": "'", "‘": "'"]

  /// Ignores spaces at the end, which phones add after a word.
  package init(_ text: String) {
    var wanted: [UInt8] = Array(Self.folded(text).utf8)
    while wanted.count > 1, wanted.last == UInt8(ascii: " ") { wanted.removeLast() }
    self.wanted = wanted
  }

  package func matches(_ name: String) -> Bool {
    self.wanted.isEmpty || Array(Self.folded(name).utf8).firstRange(of: self.wanted) != nil
  }

  /// The text in lower case, decomposed, and without accents.
  static func folded(_ text: String) -> String {
    if text.utf8.count == text.utf16.count { return text.lowercased() }
    // Upper case first, so that ß equals ss, and a final sigma equals the others.
    var folded: String = text.decomposedStringWithCompatibilityMapping.uppercased().lowercased()
    folded.unicodeScalars.removeAll { (0x300...0x36F).contains($0.value) }
    return String(String.UnicodeScalarView(folded.unicodeScalars.map { Self.plainForms[$0] ?? $0 }))
  }
}
