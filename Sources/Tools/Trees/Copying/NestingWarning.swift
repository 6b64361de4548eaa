// SPDX-License-Identifier: Apache-2.0

/// Warns when a repeated update is about to make a second copy inside the first one.
///
/// As with cp, a directory is copied *to* a path that does not exist, but *into* one that does. So the same command
/// means something else once its first run has created the destination.
package struct NestingWarning {
  private let source: String
  private let destination: String

  /// - Parameter destination: an existing directory that has no entry with the source's name yet.
  package init(source: String, destination: String) { (self.source, self.destination) = (source, destination) }

  /// Nil unless the destination looks like a copy: it has the source's name, or mostly the source's entries.
  package func text(sourceNames: [String], destinationNames: [String]) -> String? {
    guard let name = LocalPath.name(of: self.source) else { return nil }
    let commonCount: Int = Set(destinationNames).intersection(sourceNames).count
    guard name == LocalPath.name(of: self.destination) || 2 * commonCount > destinationNames.count else { return nil }
    return "warning: \(self.destination) exists, so the copy goes to \(LocalPath.join(self.destination, name)); to "
      + "update \(self.destination) itself, name the source as \(LocalPath.join(self.source, "."))"
  }
}
