// SPDX-License-Identifier: Apache-2.0

private import struct Synchronization.Atomic

/// The features that each side announces when a connection opens, in a parameter of its first SETTINGS frame.
///
/// Earlier releases announce nothing, although they may have a feature. So a missing bit means "unknown". The bits are
/// part of the contract: see `docs/api.md`.
package struct Capabilities: OptionSet, Sendable {
  /// The identifier of the SETTINGS parameter. HTTP/2 peers ignore parameters that they do not know (RFC 9113, 6.5.2).
  static let settingID: Int32 = 0xF0B7

  package let rawValue: UInt32

  package init(rawValue: UInt32) { self.rawValue = rawValue }

  /// `Write` has the mode `REPLACE_UNCHANGED`.
  package static let replaceUnchanged = Capabilities(rawValue: 1 << 0)
  /// The process knows shared folders and devices.
  package static let sharing: Capabilities = Capabilities(rawValue: 1 << 1)
  /// The process has the calls `Upload` and `CancelUpload`.
  package static let resumableUploads: Capabilities = Capabilities(rawValue: 1 << 2)
  /// The process supports format level 4.
  package static let frozenItems: Capabilities = Capabilities(rawValue: 1 << 3)

  /// The capabilities of a process of this release.
  package static let current: Capabilities = [.replaceUnchanged, .sharing, .resumableUploads, .frozenItems]
}

/// The capabilities of a connection's client, which arrive after the handshake.
package final class CallerCapabilities: Sendable {
  private let bits: Atomic<Int64> = Atomic(-1)

  /// Nil until the first call.
  package internal(set) var announced: Capabilities? {
    get { UInt32(exactly: self.bits.load(ordering: .acquiring)).map(Capabilities.init(rawValue:)) }
    set { self.bits.store(newValue.map { Int64($0.rawValue) } ?? -1, ordering: .releasing) }
  }
}
