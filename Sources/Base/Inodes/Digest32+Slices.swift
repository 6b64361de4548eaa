// SPDX-License-Identifier: Apache-2.0

package import Foundation
package import Trust

extension Digest32 {
  /// The 32 bytes, for a message.
  package var data: Data { self.withUnsafeBytes { Data($0) } }

  /// Copies a slice of exactly 32 bytes.
  init(copying slice: ArraySlice<UInt8>) {
    assert(slice.count == Digest32.byteCount)
    self = Digest32(bytes: slice) ?? .zero
  }

  var isZero: Bool { self == .zero }
}
