// SPDX-License-Identifier: Apache-2.0

package import Filesystem
package import Inodes
package import Sectors
import Synchronization
package import Trust

/// Lets filesystem services reach other clusters by function calls.
package final class InProcessVolumes: RemoteVolumeSource {
  private let volumes = Mutex<[Generation: any Volume]>([:])
  private let asked = Mutex(0)

  package init() {}

  /// Number of requests for a volume.
  package var count: Int { self.asked.withLock { $0 } }

  package func remove(_ generation: Generation) { self.volumes.withLock { $0[generation] = nil } }
  package func set(_ generation: Generation, _ volume: any Volume) { self.volumes.withLock { $0[generation] = volume } }

  package func volume(
    _ generation: Generation, serving directory: TreePath, _ id: FileID
  ) async throws(SectorError) -> any Volume {
    self.asked.withLock { $0 += 1 }
    guard let volume = self.volumes.withLock({ $0[generation] }) else { throw .unreachable(generation) }
    return volume
  }
}
