// SPDX-License-Identifier: Apache-2.0

/// Makes bytes from their positions. Tests are not optimized, so their own `map` would take 0.3 seconds per megabyte.
package func makeBytes(_ count: Int, _ byte: (Int) -> UInt8) -> [UInt8] { (0..<count).map(byte) }
