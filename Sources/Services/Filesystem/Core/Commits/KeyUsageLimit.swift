// SPDX-License-Identifier: Apache-2.0

/// Decides when a key has sealed so many sectors that it must be replaced.
///
/// Sectors are sealed with random 96-bit nonces. A key must not seal more than 2^32 sectors, to keep the chance of a
/// repeated nonce below 2^-32 (NIST SP 800-38D, section 8.3). Several processes use the same key, and records do not
/// count sectors. So each commit ends the key with a probability in proportion to its sectors. On average a key ends
/// after 2^28 sectors; one in ten million seals more than 2^32.
package struct KeyUsageLimit: Sendable {
  /// Average number of sectors that a key seals.
  private static let averageSectorsPerKey: UInt64 = 1 << 28

  /// The most sectors that an upload seals with one key before it switches to a new one. No other writer uses the key,
  /// so the upload can count them.
  let uploadSectorsMax: UInt64
  private let random: @Sendable () -> UInt64

  /// - Parameter random: returns uniformly distributed numbers.
  package init(
    uploadSectorsMax: UInt64 = 1 << 30, random: @escaping @Sendable () -> UInt64 = { .random(in: .min ... .max) }
  ) {
    self.uploadSectorsMax = uploadSectorsMax
    self.random = random
  }

  /// Decides at random whether a key must be replaced after one commit has sealed this many sectors with it.
  func randomlyEndsKey(afterSealing count: Int) -> Bool {
    self.random() % Self.averageSectorsPerKey < UInt64(clamping: count)
  }
}
