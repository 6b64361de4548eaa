// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import FUSE
private import Trust

/// Recognizes the files of a domain in the mounted folders of this machine, without accessing these folders.
package struct MountedDevices: Sendable {
  private let devices: Set<UInt64>

  package init(of domain: String) {
    let mounts: [FUSEMount] = (try? FUSEMount.list(ofType: DomainMount.type)) ?? []
    var devices: Set<UInt64> = []
    for mount in mounts where (try? DomainPath(parsing: mount.source))?.domain.description == domain {
      // This is makedev(3) for the major number 0.
      let minor: UInt64 = UInt64(mount.minorDevice)
      devices.insert((minor & 0xff) | ((minor >> 8) << 20))
    }
    self.devices = devices
  }

  package func contains(_ local: LocalFile.Identity) -> Bool { self.devices.contains(local.device) }

  package func isSameFile(_ local: LocalFile.Identity, _ file: FileID) -> Bool {
    local.number == file.inodeNumber && self.contains(local)
  }
}
