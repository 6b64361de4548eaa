// SPDX-License-Identifier: Apache-2.0

package import Trees
internal import BlocktreeClient
internal import FUSE
internal import FoundationEssentials
private import Glibc
internal import Mount

/// The output of `btrpc mount --status`.
package struct MountStatusReport {
  private let status: MountStatus

  /// Queries the status of the mount at a folder.
  init(of folder: String) async throws {
    let place = try MountFolder(folder)
    guard try FUSEMount.list(ofType: DomainMount.type).contains(where: { $0.path.utf8.elementsEqual(place.path.utf8) })
    else {
      throw FUSEMountError.notMounted(path: place.path)
    }
    do {
      try self.init(parsing: try await LocalFile.onThread { try MountStatus.ask(place.path) })
    } catch let error as MountErrno {
      throw CommandFailure("\(place.path): \(Self.reason(error.errorNumber))")
    }
  }

  /// - Parameter answer: from the process that serves the folder, which may have another release.
  package init(parsing answer: [UInt8]) throws(CommandFailure) {
    guard let status = try? JSONDecoder().decode(MountStatus.self, from: Data(answer)) else {
      throw CommandFailure(
        "the program that serves the folder has another release; unmount the folder, and mount it again")
    }
    self.status = status
  }

  private static func reason(_ number: Int32) -> String {
    switch number {
    case EPERM, EACCES: "only the user who has mounted the folder can see this"
    case ENOTCONN: "the program that served the folder has ended; mount it again"
    default: String(cString: strerror(number))
    }
  }

  /// The number of files whose newest content `--keep` has not copied yet.
  var uncopiedFileCount: Int { self.status.offline?.waitingFileCount ?? 0 }

  func print(asJSON: Bool) throws {
    if asJSON { return try JSONOutput.print(self.status) }
    for line in self.lines { try CommandOutput.printLine(line) }
  }

  package var lines: [String] {
    let status = self.status
    let header = ["Operation", "Count", "Errors", "Median", "Slowest"]
    let rows = status.operations.map { operation in
      [
        Terminal.escaped(operation.name), Format.grouped(operation.count), Format.grouped(operation.errorCount),
        Self.time(operation.medianMicroseconds), Self.time(operation.slowestMicroseconds),
      ]
    }
    var lines = Format.table([header] + rows, right: [1, 2, 3, 4])
    lines += ["", "read \(Format.exactSize(status.readBytes)), written \(Format.exactSize(status.writtenBytes))"]
    if let offline = status.offline { lines += Self.lines(offline) }
    guard status.waitingCount > 0 else { return lines + ["nothing waits"] }
    lines.append("\(status.waitingCount) waiting\(status.waiting.count < status.waitingCount ? ", the oldest:" : ":")")
    return lines
      + status.waiting.map { waiting in
        let age = Format.duration(.milliseconds(Int64(clamping: waiting.milliseconds)))
        return Terminal.escaped("  \(waiting.name) \(waiting.path) for \(age), thread \(waiting.thread)")
      }
  }

  private static func lines(_ status: OfflineStatus) -> [String] {
    let connection =
      status.isReachable
      ? "a node can be reached" : "no node can be reached: the folder shows the kept files, read-only"
    let size = "\(Format.exactSize(status.byteCount)) of at most \(Format.exactSize(status.byteCountMax))"
    var lines = [
      Terminal.escaped("\(connection), since \(status.since)"),
      "\(Format.grouped(UInt64(clamping: status.keptFileCount))) of "
        + "\(Format.grouped(UInt64(clamping: status.fileCount))) files are kept here, \(size)",
    ]
    if status.waitingFileCount > 0 { lines.append("\(status.waitingFileCount) files are still to be copied") }
    if status.tooLargeFileCount > 0 {
      lines.append("\(status.tooLargeFileCount) files are not kept, because there is not enough space")
    }
    if let advice = status.setAsideAdvice { lines.append(Terminal.escaped(advice)) }
    return lines
  }

  private static func time(_ microseconds: UInt64) -> String {
    switch microseconds {
    case ..<10_000: "\(microseconds) µs"
    case ..<10_000_000: "\(microseconds / 1000) ms"
    default: Format.duration(.microseconds(Int64(clamping: microseconds)))
    }
  }
}
