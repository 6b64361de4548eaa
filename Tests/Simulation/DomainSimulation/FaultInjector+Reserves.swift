// SPDX-License-Identifier: Apache-2.0

import Glibc

extension FaultInjector {
  /// Enough for the log and the index, but not for a part of the reserve.
  private static let almostFullFreeSpace = 3 << 20
  private static let reservePartCount = 4

  /// Runs `body` while the disks of these members are almost full, and their reserves are used up.
  ///
  /// A world writes too little to use up a reserve. So this deletes its files, and restarts the members, which count
  /// these files when they start.
  func withoutReserves(on members: [Int], _ body: () async throws -> Void) async throws {
    let disks = members.map { Disk(address: SimulatedCluster.addresses[$0]) }
    let names = members.map(SimulatedCluster.name).joined(separator: ", ")
    let event = self.transcript.begin("fill the disks of \(names), with their reserves", by: "fault", on: nil)
    self.transcript.noteFullDisk()
    defer {
      for disk in disks { disk.setFreeSpace(nil) }
      self.transcript.end(event)
    }
    for (member, disk) in zip(members, disks) {
      disk.setFreeSpace(Self.almostFullFreeSpace)
      for part in 0..<Self.reservePartCount { unlink("\(SimulatedCluster.store(of: member))/reserve-\(part)") }
      try await self.supervisor.restart([member], after: .milliseconds(10), .kill)
    }
    try await body()
  }
}
