// SPDX-License-Identifier: Apache-2.0

/// A part of a directory listing, limited by the size of the program's buffer.
///
/// ```swift
/// var listing = FUSEDirectoryListing(form)
/// for file in files { guard listing.append(name: file.name, …) else { break } }
/// ```
package struct FUSEDirectoryListing: Hashable, Sendable {
  /// The requested form.
  package struct Options: Hashable, Sendable {
    package var byteCountMax: Int
    /// Whether to include the ``FUSEEntry`` of each name, which saves a lookup.
    package var hasEntries: Bool

    package init(byteCountMax: Int, hasEntries: Bool) {
      self.byteCountMax = byteCountMax
      self.hasEntries = hasEntries
    }
  }

  package let options: Options
  /// The entries in the kernel's form: each is a `struct fuse_dirent`, after its `struct fuse_entry_out` if requested.
  package private(set) var bytes: [UInt8] = []
  /// The nodes whose entries are included, which count as lookups.
  package private(set) var nodes: [FUSENode] = []

  package init(_ form: Options) { self.options = form }

  /// Adds a name, if it fits.
  ///
  /// - Parameters:
  ///   - name: 1 to 255 bytes. A directory also contains "." and "..", but these are never looked up and have no entry.
  ///   - mode: only its type bits are used.
  ///   - offset: where to continue after this name, 1 to `Int64.max`. It must survive concurrent changes.
  ///   - entry: called if entries are requested and the name fits. Its result counts as a lookup. If it returns nil,
  ///     the name is looked up when a program needs it.
  /// - Returns: false if the name did not fit, and the listing is complete.
  package mutating func append(
    name: [UInt8], inode: UInt64, mode: UInt32, offset: UInt64, entry: () -> FUSEEntry? = { nil }
  ) -> Bool {
    // A `struct fuse_dirent`, after the entry in a `struct fuse_direntplus`. Each one begins at a multiple of 8.
    let byteCount = (self.options.hasEntries ? FUSEEntry.byteCount : 0) + (24 + name.count + 7) / 8 * 8
    guard self.bytes.count + byteCount <= self.options.byteCountMax else { return false }
    let end = self.bytes.count + byteCount
    if self.options.hasEntries {
      if let entry = entry() {
        entry.encode(into: &self.bytes)
        self.nodes.append(entry.node)
      } else {
        self.bytes.appendZeros(FUSEEntry.byteCount)
      }
    }
    self.bytes.append(native: inode)
    self.bytes.append(native: offset)
    self.bytes.append(native: UInt32(truncatingIfNeeded: name.count))
    self.bytes.append(native: (mode & 0o170000) >> 12)
    self.bytes.append(contentsOf: name)
    self.bytes.appendZeros(end - self.bytes.count)
    return true
  }
}
