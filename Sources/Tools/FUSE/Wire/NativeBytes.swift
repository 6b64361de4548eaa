// SPDX-License-Identifier: Apache-2.0

// The kernel's structures have no implicit padding, and use the native byte order.
extension [UInt8] {
  mutating func append<Number: FixedWidthInteger & BitwiseCopyable>(native number: Number) {
    Swift.withUnsafeBytes(of: number) { self.append(contentsOf: $0) }
  }

  mutating func appendZeros(_ count: Int) {
    self.append(contentsOf: repeatElement(0, count: count))
  }
}
