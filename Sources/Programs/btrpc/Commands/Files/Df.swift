// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// `btrpc df`
struct Df: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "df",
    abstract: "Show used and free space.",
    discussion: """
      EXAMPLES:
        btrpc df -h
        btrpc df /home/ann
        btrpc --json df / | jq '.[0].freeBytes'

      The trash counts as used, and its size can be some minutes old. A second table shows the quotas that apply.

      See docs/quotas.md.
      """,
    helpNames: .long)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var sizes: HumanReadableOption

  @Argument(
    help: "Paths whose clusters to show.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath] = []

  private struct DiskUsage: Encodable {
    var path: String
    var generation: UInt64
    var totalBytes: UInt64
    var usedBytes: UInt64
    var freeBytes: UInt64
    var inodes: UInt64
    var sectorSize: Int
    /// The bytes used by files in the trash; nil if the trash is empty.
    var trashBytes: UInt64?
    /// The number of items in the trash; nil if the trash is empty.
    var trashItems: UInt64?
    /// The limits that apply to the path or the caller; nil if there are none.
    var limits: [SpaceLimitJSON]?
  }

  func run(_ client: Client) async throws {
    let paths = self.paths.isEmpty ? RemotePath(argument: "/").map { [$0] } ?? [] : self.paths
    var rooms: [DiskUsage] = []
    var limits: [SpaceLimit] = []
    try await self.forEach(paths) { path in
      let status: FilesystemStatus = try await withErrorPath(path.text) {
        if path.parent != nil { try await client.requireReachableCluster(serving: path.text) }
        return try await client.statFilesystem(path.text)
      }
      rooms.append(
        DiskUsage(
          path: path.text, generation: status.generation, totalBytes: status.totalByteCount,
          usedBytes: status.usedByteCount, freeBytes: status.freeByteCount, inodes: status.inodeCount,
          sectorSize: status.sectorSize, trashBytes: status.trashItemCount == 0 ? nil : status.trashByteCount,
          trashItems: status.trashItemCount == 0 ? nil : status.trashItemCount,
          limits: status.limits.isEmpty ? nil : status.limits.map(SpaceLimitJSON.init)))
      for limit in status.limits where !limits.contains(limit) { limits.append(limit) }
    }
    try self.print(rooms, limits)
    await UncoveredClusters.printNote(
      below: rooms.compactMap { try? RemotePath(text: $0.path).treePathCheckingDomain(in: client.profile) }, client,
      advice: "each site has disks of its own: add its path to see them")
  }

  private func print(_ rooms: [DiskUsage], _ limits: [SpaceLimit]) throws {
    if self.options.json { return try JSONOutput.print(rooms) }
    if rooms.isEmpty { return }
    // Show the column only if there is a trash with contents.
    let hasTrash = rooms.contains { $0.trashItems != nil }
    let header = ["Path", "Generation", "Size", "Used", "Free", "Use%", "Inodes", "Sector"]
    var rows = [header + (hasTrash ? ["Trash"] : [])]
    for room in rooms {
      let share = room.totalBytes == 0 ? 0 : Double(room.usedBytes) / Double(room.totalBytes) * 100
      let row = [
        Terminal.escaped(room.path), "\(room.generation)", Format.size(room.totalBytes), Format.size(room.usedBytes),
        Format.size(room.freeBytes), "\(Int(share.rounded(.up)))%", "\(room.inodes)",
        Format.size(UInt64(room.sectorSize)),
      ]
      rows.append(row + (hasTrash ? [Format.size(room.trashBytes ?? 0)] : []))
    }
    for line in Format.table(rows, right: [1, 2, 3, 4, 5, 6, 7, 8]) { try CommandOutput.printLine(line) }
    guard !limits.isEmpty else { return }
    try CommandOutput.printLine("")
    for line in SpaceLimitJSON.table(limits) { try CommandOutput.printLine(line) }
    // Without this, users would remove files and see no difference.
    if hasTrash {
      try CommandOutput.printLine(
        "Used includes the trash, which a write cannot always free. A user who may remove its files can delete them "
          + "with 'btrpc trash empty PATH'.")
    }
  }
}
