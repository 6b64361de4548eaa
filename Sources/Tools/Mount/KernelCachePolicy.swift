// SPDX-License-Identifier: Apache-2.0

internal import FUSE
private import Glibc

/// Decides how long the kernel may cache names and attributes that no lease covers.
///
/// By default it may not cache them, so that all machines see the same.
struct KernelCachePolicy: Hashable, Sendable {
  /// How long an answer is valid, from the moment before it was requested.
  private let validity: Duration
  /// Minimum validity of the attributes of a directory after a lookup.
  private let directoryAttributesValidityMin: Duration

  /// - Parameters:
  ///   - duration: how late changes made elsewhere may show up.
  ///   - judges: whether the kernel checks permissions. Then it needs the attributes of each directory on a path, and
  ///     would request them again right after the lookup that returned them.
  init(_ duration: Duration, judges: Bool) {
    self.validity = duration
    self.directoryAttributesValidityMin = judges ? .milliseconds(1) : .zero
  }

  var allowsCaching: Bool { self.validity > .zero }

  /// The remaining validity of an answer.
  func remainingValidity(since asked: ContinuousClock.Instant) -> Duration {
    self.allowsCaching ? max(self.validity - (.now - asked), .zero) : .zero
  }

  /// - Parameters:
  ///   - named: the moment before the name was looked up.
  ///   - described: the moment before the attributes were requested.
  func makeEntry(
    _ node: FUSENode, _ attributes: FUSEAttributes, named: ContinuousClock.Instant, described: ContinuousClock.Instant
  ) -> FUSEEntry {
    let rest = self.remainingValidity(since: described)
    return FUSEEntry(
      node: node, attributes: attributes, nameValidFor: self.remainingValidity(since: named),
      attributesValidFor: attributes.mode & S_IFMT == S_IFDIR ? max(rest, self.directoryAttributesValidityMin) : rest)
  }
}
