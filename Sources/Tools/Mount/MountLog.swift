// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
private import Support
internal import Trust

/// A log file with a timestamp on each line. When it gets too long, it is renamed to end in `.1`, replacing the
/// previous file of that name, and a new file is begun.
package final class MountLog: Sendable {
  private struct CurrentFile {
    var descriptor: Int32
    var byteCount: Int
    /// A descriptor of this process that also leads to the present file.
    var redirectedDescriptor: Int32?
  }

  package let path: String
  /// The directory of the file. It stays open, because its path may later lead into the mount, which would wait for
  /// itself.
  private let directoryDescriptor: Int32
  private let name: String
  private let state: Mutex<CurrentFile>

  /// Opens or creates the file, readable only by its owner.
  ///
  /// - Throws: `BlocktreeError.Reason.localFile`.
  package init(path: String) throws {
    self.path = path
    let start = path.utf8.lastIndex(of: UInt8(ascii: "/")).map { path.utf8.index(after: $0) } ?? path.startIndex
    self.name = String(path[start...])
    let directory = open(start == path.startIndex ? "." : String(path[..<start]), O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    self.directoryDescriptor = directory
    let descriptor = directory < 0 ? -1 : Self.openFile(self.name, in: directory)
    guard descriptor >= 0 else {
      let reason = String(cString: strerror(errno))
      if directory >= 0 { close(directory) }
      throw BlocktreeError(code: .failedPrecondition, reason: .localFile, message: "\(path): \(reason)")
    }
    self.state = Mutex(CurrentFile(descriptor: descriptor, byteCount: Int(lseek(descriptor, 0, SEEK_END))))
  }

  deinit {
    _ = self.state.withLock { close($0.descriptor) }
    close(self.directoryDescriptor)
  }

  /// The default name of the log file of a mounted folder. Each folder has its own.
  ///
  /// - Parameter folder: an absolute path without symbolic links.
  package static func fileName(forMountAt folder: String) -> String {
    var name: [UInt8] = []
    for byte in folder.utf8.dropFirst() {
      switch byte {
      case UInt8(ascii: "/"): name.append(UInt8(ascii: "-"))
      // Encode hyphens, so that they differ from slashes.
      case UInt8(ascii: "-"): name += "%2D".utf8
      case UInt8(ascii: "%"): name += "%25".utf8
      default: name.append(byte)
      }
    }
    if name.count > 200 { name = Array("\(Digest32(sha256: name))-".utf8) + name.suffix(100) }
    return "mount-\(String(decoding: name, as: UTF8.self)).log"
  }

  private static func openFile(_ name: String, in directory: Int32) -> Int32 {
    openat(directory, name, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o600)
  }

  /// Adds a line. Control characters are escaped, because names in it can come from any user.
  package func write(_ text: String) {
    let line = Array("\(Timestamp.now) \(Self.escaped(text))\n".utf8)
    self.state.withLock { state in
      if state.byteCount + line.count > MountLimits.logByteCountMax { self.rotate(&state) }
      // A failure cannot be reported anywhere.
      state.byteCount += max(Glibc.write(state.descriptor, line, line.count), 0)
    }
  }

  /// Redirects the standard error of this process to the log.
  package func redirectStandardError() { self.redirect(STDERR_FILENO) }

  /// Redirects a descriptor of this process to the present file, and to each later one.
  func redirect(_ descriptor: Int32) {
    self.state.withLock { state in
      dup2(state.descriptor, descriptor)
      state.redirectedDescriptor = descriptor
    }
  }

  private func rotate(_ state: inout CurrentFile) {
    guard renameat(self.directoryDescriptor, self.name, self.directoryDescriptor, self.name + ".1") == 0 else { return }
    let descriptor = Self.openFile(self.name, in: self.directoryDescriptor)
    guard descriptor >= 0 else { return }
    close(state.descriptor)
    (state.descriptor, state.byteCount) = (descriptor, 0)
    if let redirected = state.redirectedDescriptor { dup2(descriptor, redirected) }
  }

  private static func escaped(_ text: String) -> String {
    var result = String.UnicodeScalarView()
    for scalar in text.unicodeScalars {
      switch scalar.value {
      case 0..<0x20, 0x7F..<0xA0, 0x2028, 0x2029:
        result.append(contentsOf: "\\u{\(String(scalar.value, radix: 16))}".unicodeScalars)
      default: result.append(scalar)
      }
    }
    return String(result)
  }
}
