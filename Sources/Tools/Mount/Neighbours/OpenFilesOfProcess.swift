// SPDX-License-Identifier: Apache-2.0

private import Glibc
package import Trust

/// The files that a running program has open, from `/proc`; see proc_pid_fd(5).
package struct OpenFilesOfProcess: Sendable {
  private let processID: UInt32

  private static let examinedFileCountMax = 1_024

  /// - Parameter process: the id of the process or of one of its threads.
  package init(of process: UInt32) { self.processID = process }

  /// Whether the program has opened a file through another mount.
  ///
  /// - Parameters:
  ///   - inode: the inode number of the file, to find it under any name.
  ///   - folders: all folders that show the same files.
  package func hasOpenThroughSibling(_ file: TreePath, inode: UInt64, besideOwn folders: [SiblingMounts.Folder]) -> Bool
  {
    guard self.processID > 0, let directory = opendir("/proc/\(self.processID)/fd") else { return false }
    defer { closedir(directory) }
    for _ in 0..<Self.examinedFileCountMax {
      guard let entry = readdir(directory) else { return false }
      let name = withUnsafeBytes(of: &entry.pointee.d_name) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
      // This sends no request to the filesystem of the file, which may be this mount.
      guard let path = ProcessArguments.readLink("/proc/\(self.processID)/fd/\(name)"),
        let found = folders.fileInMounts(at: path), !found.isOwn
      else { continue }
      if self.reportedInode(ofOpen: name).map({ $0 == inode }) ?? (found.path == file) { return true }
    }
    return false
  }

  /// The inode number of an open file; nil on Linux before 5.14, which does not report it.
  private func reportedInode(ofOpen descriptor: String) -> UInt64? {
    let file = open("/proc/\(self.processID)/fdinfo/\(descriptor)", O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    var bytes = [UInt8](repeating: 0, count: 1_024)
    let count = read(file, &bytes, bytes.count)
    let text = String(decoding: bytes.prefix(max(count, 0)), as: UTF8.self)
    for line in text.split(separator: "\n") where line.hasPrefix("ino:") {
      return line.split(whereSeparator: { $0 == "\t" || $0 == " " }).last.flatMap { UInt64($0) }
    }
    return nil
  }
}
