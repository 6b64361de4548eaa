// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Logging
internal import Support
internal import Trust

/// Counts the files in the cluster's trash, and removes those whose time is over, while this process leads the cluster.
/// Every node, also a gateway, logs its early deletions here.
struct TrashCleanup: Sendable {
  let filesystem: FilesystemParts
  let jobs: JobMonitor
  let logger: Logger

  func run() async {
    await self.filesystem.trashKeeper.run(self.jobs) { count in
      self.logger.info("deleted expired files from the trash", metadata: ["count": "\(count)"])
    } reportEarly: { deletion in
      var metadata: Logger.Metadata = ["count": "\(deletion.itemCount)"]
      metadata["reason"] = .string(deletion.limit.map { "the limit for \($0) is reached" } ?? "the disk is full")
      if let refusal = deletion.refusal { metadata["reason"] = "the previous content was not kept: \(refusal)" }
      metadata["writer"] = deletion.writer.map { .string($0.description) }
      self.logger.notice("deleted files from the trash early to make room", metadata: metadata)
    }
  }
}
