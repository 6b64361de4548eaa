// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// An extended attribute of a directory whose tree is being restored. After an interruption, it tells the missing items
/// from those of other removals.
struct RestoreMarker: Hashable, Sendable {
  /// The times of the items to restore.
  let times: ClosedRange<Timestamp>
  /// The directory that is restored. It differs from the marked directory if that is a copy.
  let source: FileID
  let originalPath: TreePath

  private static let attribute: String = "user.blocktree.restoring"

  /// Nil unless the path has a valid marker that the caller may read.
  static func read(at path: TreePath, _ operations: any FileOperations) async throws -> RestoreMarker? {
    let bytes: [UInt8]
    do {
      bytes = try await operations.extendedAttributes(path.description)[Self.attribute] ?? []
    } catch let error as BlocktreeError where error.affectsOneFile {
      return nil
    }
    let parts = bytes.split(separator: UInt8(ascii: " "), maxSplits: 3).map { String(decoding: $0, as: UTF8.self) }
    guard parts.count == 4, let first = Int64(parts[0]), let last = Int64(parts[1]), first <= last,
      let source = FileID(parts[2]), let originalPath = try? TreePath(parsing: parts[3])
    else { return nil }
    return RestoreMarker(
      times: Timestamp(nanoseconds: first)...Timestamp(nanoseconds: last), source: source, originalPath: originalPath)
  }

  /// Ignores errors: a caller may be permitted to restore files below a directory, but not to mark it.
  func write(at path: TreePath, _ operations: any FileOperations) async {
    let (first, last) = (self.times.lowerBound.nanoseconds, self.times.upperBound.nanoseconds)
    let text = "\(first) \(last) \(self.source) \(self.originalPath)"
    _ = try? await operations.changeExtendedAttribute(Self.attribute, of: path.description, .set(Array(text.utf8)))
  }

  /// Ignores errors: the next restore removes a marker that has stayed.
  static func remove(at path: TreePath, _ operations: any FileOperations) async {
    _ = try? await operations.changeExtendedAttribute(Self.attribute, of: path.description, .remove)
  }

  /// Whether the last change of a directory came after a time, and may have been the removal of a marker.
  static func mayHaveEnded(in directory: FileInfo, after time: Timestamp) -> Bool {
    directory.changed > max(directory.modified, time)
  }
}
