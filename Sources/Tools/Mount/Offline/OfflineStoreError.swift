// SPDX-License-Identifier: Apache-2.0

/// Why an ``OfflineStore`` could not do something. Other failures of the disk are errors with the reason `localFile`.
package enum OfflineStoreError: Error, Hashable, Sendable {
  /// The store would exceed its limit.
  case limitReached
  /// The disk has too little space.
  case diskFull
  /// The object on the disk was changed, or is incomplete.
  case damaged
  /// Another mount uses the store.
  case inUse(mountPoint: String)
}
