// SPDX-License-Identifier: Apache-2.0

import CSimulatedSystem

enum DiskOperation: CaseIterable { case reads, writes, syncs }

/// The disk of a machine.
struct Disk: Sendable {
  /// The address of the machine.
  let address: String

  static let normalSyncDelay = Duration.microseconds(50)
  private static let normalFreeSpace: Int64 = 80 << 30

  func setDelays(_ delay: Duration, sync: Duration) {
    self.change {
      $0.delay = Int64(delay / .nanoseconds(1))
      $0.sync_delay = Int64(sync / .nanoseconds(1))
    }
  }

  /// Slows down reads alone. Any change of the disk ends the waits that have begun.
  func setReadDelay(_ delay: Duration) { self.change { $0.read_delay = Int64(delay / .nanoseconds(1)) } }

  /// Slows down writes alone, so that reads can overtake them.
  func setWriteDelay(_ delay: Duration) {
    self.change {
      $0.delay = Int64(delay / .nanoseconds(1))
      $0.read_delay = -$0.delay
    }
  }

  /// Sets the free space in bytes; nil for the usual space.
  func setFreeSpace(_ bytes: Int?) { self.change { $0.free_bytes = bytes.map(Int64.init) ?? Self.normalFreeSpace } }

  /// Makes one in `ratio` of these calls fail; 0 for none.
  func setFailures(of operation: DiskOperation, _ ratio: Int) {
    self.change { disk in
      switch operation {
      case .reads: disk.failing_reads = UInt32(ratio)
      case .writes: disk.failing_writes = UInt32(ratio)
      case .syncs: disk.failing_syncs = UInt32(ratio)
      }
    }
  }

  /// Makes one in `ratio` syncs succeed without storing anything; 0 for none.
  func setLyingSyncs(_ ratio: Int) { self.change { $0.lying_syncs = UInt32(ratio) } }

  private func change(_ body: (inout simulated_disk) -> Void) {
    var disk = simulated_get_disk(self.address)
    body(&disk)
    simulated_set_disk(self.address, disk)
  }
}
