// SPDX-License-Identifier: Apache-2.0

/// The mounts that this process sees, from `/proc/self/mountinfo`; see proc_pid_mountinfo(5).
struct MountTable {
  struct Entry: Hashable {
    var id: Int
    /// The id of the parent mount, which may be a mount at the same path below this one.
    var parent: Int
    /// The number by which the kernel identifies the connection to a FUSE filesystem.
    var minorDevice: UInt32
    /// The part of the filesystem that is mounted: `/`, or a folder in it for a bind mount.
    var root: String
    var path: String
    var options: [String]
    var type: String
    var source: String
  }

  let entries: [Entry]

  /// Ignores lines that it cannot parse.
  init(_ text: [UInt8]) {
    self.entries = text.split(separator: UInt8(ascii: "\n")).compactMap { Entry($0) }
  }

  static func current() throws(FUSEMountError) -> MountTable { MountTable(try readAll("/proc/self/mountinfo")) }

  /// The mount that programs see at exactly this path.
  func top(at path: String) -> Entry? {
    // Compare bytes: folders whose names look equal may differ.
    let here = self.entries.filter { $0.path.utf8.elementsEqual(path.utf8) }
    // Find the entry that no other mount covers. The first root mount is its own parent.
    return here.last { entry in !here.contains { $0.parent == entry.id && $0.id != entry.id } }
  }
}

extension MountTable.Entry {
  /// Parses a line such as `36 35 98:0 /mnt1 /mnt2 rw,noatime master:1 - ext3 /dev/root rw,errors=continue`, with any
  /// number of words before the dash.
  fileprivate init?(_ line: ArraySlice<UInt8>) {
    let words = line.split(separator: UInt8(ascii: " "), omittingEmptySubsequences: false).map(Self.unescape)
    guard words.count > 6, let dash = words[6...].firstIndex(of: "-"), dash + 2 < words.count,
      let id = Int(words[0]), let parent = Int(words[1]),
      let minor = words[2].split(separator: ":").last.flatMap({ UInt32($0) })
    else { return nil }
    self.init(
      id: id, parent: parent, minorDevice: minor, root: words[3], path: words[4],
      options: words[5].split(separator: ",").map(String.init), type: words[dash + 1], source: words[dash + 2])
  }

  /// Decodes spaces, tabs, newlines and backslashes, which are written as a backslash and three octal digits.
  private static func unescape(_ word: ArraySlice<UInt8>) -> String {
    var bytes: [UInt8] = []
    var rest = word
    while let byte = rest.popFirst() {
      let digits = rest.prefix(3)
      if byte == UInt8(ascii: "\\"), digits.count == 3,
        let value = UInt8(String(decoding: digits, as: UTF8.self), radix: 8)
      {
        bytes.append(value)
        rest = rest.dropFirst(3)
      } else {
        bytes.append(byte)
      }
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
