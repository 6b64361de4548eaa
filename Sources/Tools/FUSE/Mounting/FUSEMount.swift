// SPDX-License-Identifier: Apache-2.0

private import Glibc
private import NIOPosix

/// A filesystem served by a program, mounted at a directory.
package struct FUSEMount: Hashable, Sendable {
  package struct Options: Hashable, Sendable {
    /// The mounted source, as shown in the system's mount table. The caller chooses the text.
    package var source: String
    /// The type of the filesystem, in letters and digits. The mount table shows it after `fuse.`.
    package var type: String
    package var isReadOnly = false
    /// Whether other users may use the mount, including root. They all act as the user who mounts. Unless root mounts,
    /// `/etc/fuse.conf` must allow this.
    package var allowsOtherUsers = false
    /// Whether the kernel checks permissions by the attributes of files, instead of asking with `access`.
    package var kernelChecksPermissions = false
    /// Whether set-id bits take effect. Only if root mounts.
    package var obeysSetID = false
    /// Whether devices can be used. Only if root mounts.
    package var allowsDevices = false
    /// Whether programs in the mount can be run.
    package var allowsExecution = true
    /// Whether symbolic links in the mount are followed. Linux before 5.10 always follows them.
    package var followsLinks = true

    package init(source: String, type: String) {
      self.source = source
      self.type = type
    }
  }

  package enum UnmountMode: Hashable, Sendable {
    /// Fails while programs use the mount.
    case whenUnused
    /// Removes the mount from the directory tree at once. Programs can continue to use their open files.
    case lazily
    /// Removes the mount like `lazily`, and ends its connection to the serving program. All its requests fail from then
    /// on, also pending ones, and even those of programs that no signal can end.
    case byForce
  }

  package let path: String
  package let source: String
  /// The part of the source that is mounted: `/`, or a folder in it for a bind mount.
  package let pathInSource: String
  /// Bind mounts have the device of the original, so programs recognise their files as the same.
  package let minorDevice: UInt32
  package let isReadOnly: Bool

  init(_ entry: MountTable.Entry) {
    self.pathInSource = entry.root
    self.minorDevice = entry.minorDevice
    self.path = entry.path
    self.source = entry.source
    self.isReadOnly = entry.options.contains("ro")
  }

  /// All mounts of a type, in the order in which they were made.
  package static func list(ofType type: String) throws(FUSEMountError) -> [FUSEMount] {
    try MountTable.current().entries.filter { $0.type == "fuse.\(type)" }.map { FUSEMount($0) }
  }

  /// Mounts a filesystem at a directory. Programs that use it wait until a ``FUSESession`` serves the device.
  ///
  /// First unmounts dead mounts at the same place, whose programs have ended without unmounting.
  ///
  /// - Throws: ``FUSEMountError/occupied(path:source:)`` if a working FUSE filesystem is mounted there.
  package static func make(at path: String, _ options: Options) async throws(FUSEMountError) -> FUSEDevice {
    let place = try Self.resolvedPath(path)
    while let former = try MountTable.current().top(at: place), former.type.hasPrefix("fuse") {
      switch await Self.probeErrnoIfAnswered(place) {
      case ENOTCONN: try await Self.unmount(former, .lazily)
      case nil: throw .notResponding(path: place, source: former.source)
      default: throw .occupied(path: place, source: former.source)
      }
    }
    return try await Self.runBlocking { () throws(FUSEMountError) in
      geteuid() == 0 ? try Self.mountAsRoot(place, options) : try Fusermount.mount(place, options)
    }
  }

  /// Unmounts the topmost filesystem at a directory. Throws ``FUSEMountError/notMounted(path:)`` if it does not have
  /// this type.
  package static func unmount(
    _ path: String, ofType type: String, _ unmounting: UnmountMode = .whenUnused
  ) async throws(FUSEMountError) {
    let place = try Self.resolvedPath(path)
    guard let entry = try MountTable.current().top(at: place), entry.type == "fuse.\(type)" else {
      throw .notMounted(path: place)
    }
    try await Self.unmount(entry, unmounting)
  }

  private static func unmount(_ entry: MountTable.Entry, _ unmounting: UnmountMode) async throws(FUSEMountError) {
    try await Self.runBlocking { () throws(FUSEMountError) in
      guard geteuid() == 0 else {
        if unmounting == .byForce { Self.abortConnection(entry) }
        return try Fusermount.unmount(entry.path, isLazy: unmounting != .whenUnused)
      }
      // This makes pending requests fail. But it cannot unmount while programs have open files, so continue below then.
      if unmounting == .byForce, umount2(entry.path, Int32(UMOUNT_NOFOLLOW | MNT_FORCE)) == 0 { return }
      let flags = UMOUNT_NOFOLLOW | (unmounting == .whenUnused ? 0 : MNT_DETACH)
      // EINVAL: another program has unmounted it meanwhile.
      if umount2(entry.path, Int32(flags)) != 0, errno != EINVAL {
        throw .system(doing: "unmount \(entry.path)", errno: errno)
      }
    }
  }

  /// Ends the kernel's connection to the serving program, if the system shows connections. The user who has mounted may
  /// do this.
  private static func abortConnection(_ entry: MountTable.Entry) {
    let file = open("/sys/fs/fuse/connections/\(entry.minorDevice)/abort", O_WRONLY | O_CLOEXEC)
    guard file >= 0 else { return }
    write(file, "1", 1)
    close(file)
  }

  private static func mountAsRoot(_ place: String, _ options: Options) throws(FUSEMountError) -> FUSEDevice {
    let descriptor = open("/dev/fuse", O_RDWR | O_CLOEXEC)
    guard descriptor >= 0 else { throw .system(doing: "open /dev/fuse", errno: errno) }
    let device = FUSEDevice(takingOwnershipOf: descriptor)
    var flags = options.isReadOnly ? MS_RDONLY : 0
    if !options.obeysSetID { flags |= MS_NOSUID }
    if !options.allowsDevices { flags |= MS_NODEV }
    if !options.allowsExecution { flags |= MS_NOEXEC }
    // MS_NOSYMFOLLOW, which older headers lack.
    if !options.followsLinks { flags |= 256 }
    let words =
      "fd=\(descriptor),rootmode=40000,user_id=\(geteuid()),group_id=\(getegid())"
      + (options.allowsOtherUsers ? ",allow_other" : "")
      + (options.kernelChecksPermissions ? ",default_permissions" : "")
    guard mount(options.source, place, "fuse.\(options.type)", UInt(flags), words) == 0 else {
      throw .system(doing: "mount at \(place)", errno: errno)
    }
    Self.maximizeReadAhead(place)
    return device
  }

  /// Makes the kernel read ahead in the largest possible requests; its default is an eighth of that. Only root can set
  /// this, and only before the kernel's first message is answered.
  private static func maximizeReadAhead(_ place: String) {
    guard let entry = try? MountTable.current().top(at: place) else { return }
    let file = open("/sys/class/bdi/0:\(entry.minorDevice)/read_ahead_kb", O_WRONLY | O_CLOEXEC)
    guard file >= 0 else { return }
    let size = "\(KernelAgreement.transferByteCountMax / 1024)"
    write(file, size, size.utf8.count)
    close(file)
  }

  /// The path as in the mount table. Sends no request to the mounted filesystem.
  private static func resolvedPath(_ path: String) throws(FUSEMountError) -> String {
    guard let place = realpath(path, nil) else { throw .system(doing: "find \(path)", errno: errno) }
    defer { free(place) }
    return String(cString: place)
  }

  /// Checks whether the filesystem at a place answers. Returns 0, an `errno`, or nil after five seconds.
  private static func probeErrnoIfAnswered(_ place: String) async -> Int32? {
    let (answers, answer) = AsyncStream.makeStream(of: Int32.self)
    // A filesystem that does not answer blocks this thread. The thread still ends with the program.
    NIOThreadPool.singleton.submit { _ in
      var statistics = statvfs()
      answer.yield(statvfs(place, &statistics) == 0 ? 0 : errno)
    }
    let patience = Task {
      try? await Task.sleep(for: .seconds(5))
      answer.finish()
    }
    defer { patience.cancel() }
    for await result in answers { return result }
    return nil
  }

  /// Runs system calls that may wait for a disk or another program.
  private static func runBlocking<Result: Sendable>(
    _ body: @escaping @Sendable () throws(FUSEMountError) -> Result
  ) async throws(FUSEMountError) -> Result {
    do {
      return try await NIOThreadPool.singleton.runIfActive(body)
    } catch {
      throw error as? FUSEMountError ?? .system(doing: "mount", errno: ECANCELED)
    }
  }
}
