// SPDX-License-Identifier: Apache-2.0

package import Trust

extension Filesystem {
  /// The principals for whom a part of shared limits is reserved: the owners of the home and of the root directory.
  /// Empty if this process does not know them.
  package func ownersWithReservedCapacity() async -> Set<TreePath> {
    guard let known = try? await self.knownOwners() else { return [] }
    return [known.homeOwner, known.rootOwner]
  }
}
