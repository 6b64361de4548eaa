// SPDX-License-Identifier: Apache-2.0

extension Duration {
  /// The duration in nanoseconds, clamped to the range of `Int64`.
  package var wholeNanoseconds: Int64 {
    let (seconds, attoseconds) = self.components
    let (product, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
    let (sum, overflowOfSum) = product.addingReportingOverflow(attoseconds / 1_000_000_000)
    return overflow || overflowOfSum ? (seconds < 0 ? .min : .max) : sum
  }

  /// Rounded towards zero, and clamped to the range of `Int64`.
  package var wholeMilliseconds: Int64 { Int64(clamping: self.attoseconds / 1_000_000_000_000_000) }
}
