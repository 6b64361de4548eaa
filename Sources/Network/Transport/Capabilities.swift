// SPDX-License-Identifier: Apache-2.0

/// The features that a server announces when a connection opens, in a parameter of its first SETTINGS frame.
///
/// Earlier releases announce nothing, although they may have a feature. So a missing bit means "unknown". The bits are
/// part of the contract: see `docs/schema.md`.
package struct Capabilities: OptionSet, Sendable {
  /// The identifier of the SETTINGS parameter. HTTP/2 peers ignore parameters that they do not know (RFC 9113, 6.5.2).
  static let settingID: Int32 = 0xF0B7

  package let rawValue: UInt32

  package init(rawValue: UInt32) { self.rawValue = rawValue }

  /// `Write` has the mode `REPLACE_UNCHANGED`.
  package static let replaceUnchanged = Capabilities(rawValue: 1 << 0)

  /// The capabilities of a process of this release.
  package static let current: Capabilities = [.replaceUnchanged]
}
