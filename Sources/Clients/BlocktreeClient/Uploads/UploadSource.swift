// SPDX-License-Identifier: Apache-2.0

/// The content of a streamed write.
struct UploadSource: Sendable {
  enum Access: Sendable {
    /// The source can be read only once, like a pipe.
    case once
    /// The source can start again, but cannot tell whether it has changed, like a disk.
    case fromStart
    case fromAnyOffset
  }

  struct Version: Equatable, Sendable {
    let size: UInt64
    let modified: Timestamp
    /// Programs can set the modification time back, but not this one.
    let statusChanged: Timestamp
  }

  var access: Access
  /// Changes with the content; nil if the content cannot change.
  var version: @Sendable () async throws -> Version? = { nil }
  let write: @Sendable (_ file: FileWriter, _ offset: UInt64) async throws -> Void
}

extension UploadSource {
  init(once body: @escaping @Sendable (FileWriter) async throws -> Void) {
    self.init(access: .once, write: { file, _ in try await body(file) })
  }
}

extension UploadSource.Version {
  /// Nil unless the descriptor belongs to a regular file.
  static func of(_ descriptor: LocalDescriptor) async throws -> UploadSource.Version? {
    let file: LocalFile.Description = try await LocalFile.onThread {
      try LocalFile.describe(descriptor.value, "local file")
    }
    return file.kind == .file ? Self(size: file.size, modified: file.modified, statusChanged: file.statusChanged) : nil
  }
}
