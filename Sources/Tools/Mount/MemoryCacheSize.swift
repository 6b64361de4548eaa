// SPDX-License-Identifier: Apache-2.0

/// The memory that a mount uses for file contents and names.
///
/// It has four parts. Three sixteenths are for data of requests in progress, and a quarter is for written data that is
/// not stored yet. Three sixteenths are a reserve, because requests in progress may still add written data when that
/// quarter is full. Three eighths are for cached names, and for data that was read before a program asked for it.
package struct MemoryCacheSize: Hashable, Sendable {
  /// The allowed sizes, in MiB. With less than the minimum, hardly two requests of up to 1 MiB each would fit at a
  /// time.
  package static let allowedMebibytes = 16...1 << 20

  package static let standardMebibytes = 256
  package static let standard = MemoryCacheSize(mebibytes: Self.standardMebibytes)

  private let byteCount: Int

  /// - Parameter mebibytes: a value outside of ``allowedMebibytes`` is replaced by the nearest one in it.
  package init(mebibytes: Int) {
    self.byteCount = min(max(mebibytes, Self.allowedMebibytes.lowerBound), Self.allowedMebibytes.upperBound) << 20
  }

  /// Bytes of reads and writes in progress, beyond which no more requests are accepted. The last one may exceed it.
  var activeRequestByteCountMax: Int { self.byteCount / 16 * 3 - MountLimits.transferByteCountMax }
  /// Bytes written but not stored yet, beyond which writers must wait.
  var pendingWriteByteCountMax: Int { self.byteCount / 4 }
  /// Bytes of contents that were read ahead, and of listed names. Beyond that, files are only read when a program asks,
  /// and names that a program has already received are dropped.
  var readAheadByteCountMax: Int { self.byteCount / 8 * 3 }
  /// Maximum number of cached names and descriptions. They may use two thirds of ``readAheadByteCountMax``.
  var cachedMetadataCountMax: Int { self.readAheadByteCountMax / 3 * 2 / LeaseCache.entryByteCount }
}
