// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// The existing item at the destination of a file.
struct LocalFileDestination {
  private static let symbolicLinksMax = 40

  enum ExistingFileKind {
    case nothing
    /// A regular file, or a link that is not followed.
    ///
    /// - Parameter mustStay: whether the file must be overwritten in place to keep its other names or its access list.
    case file(mustStay: Bool)
    /// A device, pipe or similar.
    case device
    /// An open descriptor of this process, which the destination names with a path like `/dev/stdout`.
    case open(Int32)
  }

  /// The destination, after following links if requested.
  let path: String
  let existingFileKind: ExistingFileKind

  init(_ destination: String, followsLinks: Bool) throws {
    var path = destination
    for _ in 0...Self.symbolicLinksMax {
      let description: LocalFile.Description
      do { description = try LocalFile.describe(path) } catch let error as BlocktreeError {
        guard error.code == .notFound else { throw error.replacingPath(destination) }
        guard path.utf8.elementsEqual(destination.utf8) else { throw BlocktreeError.danglingLink(destination, path) }
        (self.path, self.existingFileKind) = (path, .nothing)
        return
      }
      switch description.kind {
      case .symbolicLink where followsLinks:
        if let descriptor = Self.inheritedDescriptor(path) {
          (self.path, self.existingFileKind) = (path, .open(descriptor))
          return
        }
        let target = try LocalFile.readSymbolicLink(path)
        path = target.utf8.first == UInt8(ascii: "/") ? target : "\(LocalFile.split(path).directory)/\(target)"
        continue
      case .symbolicLink: self.existingFileKind = .file(mustStay: false)
      case .file:
        self.existingFileKind = .file(mustStay: description.linkCount > 1 || LocalAccessListDetector.exists(path))
      case .directory: throw BlocktreeError.localFile(destination, EISDIR)
      case .other:
        guard followsLinks else { throw BlocktreeError.notRegularFile(path) }
        self.existingFileKind = .device
      }
      self.path = path
      return
    }
    throw BlocktreeError.localFile(destination, ELOOP)
  }

  /// Opens a destination that accepts data as a stream; nil for regular files. Opening a pipe waits for its reader.
  func openStream() throws(BlocktreeError) -> LocalDescriptor? {
    let descriptor: Int32
    switch self.existingFileKind {
    case .nothing, .file: return nil
    case .device: descriptor = LocalFile.withPath(self.path) { Glibc.open($0, O_WRONLY | O_CLOEXEC | O_NOCTTY) }
    case .open(let number): descriptor = dup(number)
    }
    guard descriptor >= 0 else { throw .localFile(self.path, errno) }
    return LocalDescriptor(descriptor, isOwned: true)
  }

  /// The open descriptor behind a path like `/dev/stdout` or `/dev/fd/3`. Data is written at its current position.
  private static func inheritedDescriptor(_ path: String) -> Int32? {
    let (directory, name) = LocalFile.split(path)
    guard let number = Int32(name), let real = LocalFile.withPath(directory, { realpath($0, nil) }) else { return nil }
    defer { free(real) }
    return String(cString: real) == "/proc/\(getpid())/fd" ? number : nil
  }
}

/// Detects access control lists of local files.
private enum LocalAccessListDetector {
  private typealias Get =
    @convention(c) @Sendable (UnsafePointer<CChar>, UnsafePointer<CChar>, UnsafeMutableRawPointer?, Int) -> Int

  /// `lgetxattr`, which Swift does not import.
  private static let get: Get? = dlsym(nil, "lgetxattr").map { unsafeBitCast($0, to: Get.self) }

  static func exists(_ path: String) -> Bool {
    guard let get = self.get else { return false }
    return LocalFile.withPath(path) { get($0, "system.posix_acl_access", nil, 0) } > 0
  }
}

extension BlocktreeError {
  fileprivate static func danglingLink(_ link: String, _ path: String) -> BlocktreeError {
    BlocktreeError(
      code: .notFound, reason: .localFile,
      message: "\(link): this is a link to \(path), which does not exist; create it first, or remove the link",
      metadata: ["path": link, "errno": "\(ENOENT)"])
  }

  fileprivate static func notRegularFile(_ path: String) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .localFile,
      message: "\(path): a local device, pipe or socket has this name, and was not replaced",
      metadata: ["path": path, "errno": "\(EEXIST)"])
  }
}
