// SPDX-License-Identifier: Apache-2.0

package import Foundation

/// Makes bytes from their positions. Tests are not optimized, so their own `map` would take 0.3 seconds per megabyte.
package func makeBytes(_ count: Int, _ byte: (Int) -> UInt8) -> [UInt8] { (0..<count).map(byte) }

extension Data {
  /// The first range with these bytes. Foundation's `range(of:)` is not specialized, and takes seconds for a store.
  package func find(_ needle: Data) -> Range<Int>? {
    guard let first = needle.first, self.count >= needle.count else { return nil }
    let offset = self.withUnsafeBytes { (bytes: UnsafeRawBufferPointer) in
      (0...bytes.count - needle.count).first { bytes[$0] == first && bytes[$0...].starts(with: needle) }
    }
    return offset.map { self.startIndex + $0..<self.startIndex + $0 + needle.count }
  }
}
