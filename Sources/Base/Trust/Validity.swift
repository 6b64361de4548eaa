// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// When a certificate may be used: from the first to the last second, both included.
package struct Validity: Hashable, Sendable {
  /// Default lifetime of authorities and credentials: 100 years.
  ///
  /// Short lifetimes would not protect better here. Removing the credential file revokes a lost key at once, and
  /// renewal needs an authority, which should be offline. So a certificate usually ends with its authority, not before.
  package static let defaultLifetime = Duration.seconds(36_525 * 86_400)

  package let notBefore: Date
  package let notAfter: Date

  package init(notBefore: Date, notAfter: Date) {
    self.notBefore = Date(timeIntervalSince1970: notBefore.timeIntervalSince1970.rounded(.down))
    self.notAfter = Date(timeIntervalSince1970: notAfter.timeIntervalSince1970.rounded(.down))
  }

  /// The longest time by which a new certificate begins before now. A machine whose clock is behind, for instance by a
  /// time zone, or is set back later, must be able to use it.
  private static let clockSkewMarginMax: TimeInterval = 86_400
  private static let clockSkewMarginMin: TimeInterval = 300

  /// Valid from now on for `lifetime`. For machines whose clocks are behind, it begins earlier: by a tenth of the
  /// lifetime, but at least five minutes and at most a day.
  package init(from now: Date, lifetime: Duration) {
    let lifetime = TimeInterval(lifetime.components.seconds)
    let margin = max(min(Self.clockSkewMarginMax, lifetime / 10), Self.clockSkewMarginMin)
    self.init(notBefore: now - margin, notAfter: now + lifetime)
  }

  /// Valid from now on, with the end date that RFC 5280, 4.1.2.5, defines for certificates without one.
  package init(unlimitedFrom now: Date) {
    self.init(notBefore: now - Self.clockSkewMarginMax, notAfter: Date(timeIntervalSince1970: 253_402_300_799))
  }

  /// When two thirds of the lifetime have passed. Renewal begins at this time at the earliest.
  package var renewAt: Date {
    self.notBefore + self.notAfter.timeIntervalSince(self.notBefore) * 2 / 3
  }

  package func requireContains(_ time: Date) throws(TrustError) {
    guard time >= self.notBefore else { throw .notYetValid }
    guard time <= self.notAfter else { throw .expired }
  }

  func intersection(_ other: Validity) -> Validity {
    Validity(notBefore: max(self.notBefore, other.notBefore), notAfter: min(self.notAfter, other.notAfter))
  }
}
