// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Runs `fusermount3`, which mounts and unmounts for users who are not root. It is a setuid program, so it runs as root
/// itself.
enum Fusermount {
  static func mount(_ place: String, _ options: FUSEMount.Options) throws(FUSEMountError) -> FUSEDevice {
    var words = ["fsname=\(escape(options.source))", "subtype=\(escape(options.type))"]
    if options.isReadOnly { words.append("ro") }
    if !options.allowsExecution { words.append("noexec") }
    // Releases of `fusermount3` that do not know this option refuse to mount.
    if !options.followsLinks { words.append("nosymfollow") }
    if options.allowsOtherUsers { words.append("allow_other") }
    if options.kernelChecksPermissions { words.append("default_permissions") }
    let (ours, its) = try Self.makeSocketPair()
    defer { close(ours) }
    let helper: HelperProcess
    do {
      // Close the helper's end of the socket here. Otherwise, `receiveDescriptor` would not notice that the helper has
      // ended.
      defer { close(its) }
      helper = try HelperProcess(["-o", words.joined(separator: ","), "--", place], socket: its)
    }
    let descriptor = Self.receiveDescriptor(ours)
    let device = descriptor.map { FUSEDevice(takingOwnershipOf: $0) }
    try helper.waitForExit()
    guard let device else { throw .refused("fusermount3 has mounted nothing.") }
    return device
  }

  static func unmount(_ place: String, isLazy: Bool) throws(FUSEMountError) {
    try HelperProcess(["-u"] + (isLazy ? ["-z"] : []) + ["--", place], socket: nil).waitForExit()
  }

  /// Escapes commas, which separate the options, and backslashes. Compares Unicode scalars, because a comma with a
  /// combining accent is another `Character`.
  static func escape(_ text: String) -> String {
    var result = String.UnicodeScalarView()
    for scalar in text.unicodeScalars {
      if scalar == "," || scalar == "\\" { result.append("\\") }
      result.append(scalar)
    }
    return String(result)
  }

  /// Receives the device in a control message, next to a byte without meaning. Nil if the other end was closed.
  private static func receiveDescriptor(_ socket: Int32) -> Int32? {
    // A `struct cmsghdr` of 16 bytes, then the descriptor.
    var control = [UInt64](repeating: 0, count: 3)
    var byte: UInt8 = 0
    return control.withUnsafeMutableBytes { control in
      withUnsafeMutablePointer(to: &byte) { byte in
        var part = iovec(iov_base: byte, iov_len: 1)
        return withUnsafeMutablePointer(to: &part) { part in
          var message = msghdr()
          message.msg_iov = part
          message.msg_iovlen = 1
          message.msg_control = control.baseAddress
          message.msg_controllen = .init(control.count)
          var count = recvmsg(socket, &message, Int32(MSG_CMSG_CLOEXEC))
          while count < 0, errno == EINTR { count = recvmsg(socket, &message, Int32(MSG_CMSG_CLOEXEC)) }
          guard count > 0, message.msg_controllen >= 20, control.load(fromByteOffset: 8, as: Int32.self) == SOL_SOCKET,
            control.load(fromByteOffset: 12, as: Int32.self) == Int32(SCM_RIGHTS)
          else { return nil }
          return control.load(fromByteOffset: 16, as: Int32.self)
        }
      }
    }
  }

  private static func makeSocketPair() throws(FUSEMountError) -> (Int32, Int32) {
    var ends: [Int32] = [-1, -1]
    guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
      throw .system(doing: "make a socket", errno: errno)
    }
    return (ends[0], ends[1])
  }

  /// A running helper program, with its error output.
  private struct HelperProcess {
    private let pid: pid_t
    private let errorOutput: Int32

    /// - Parameter socket: the socket to which the helper sends the device; nil to unmount.
    init(_ arguments: [String], socket: Int32?) throws(FUSEMountError) {
      let (ours, its) = try Fusermount.makeSocketPair()
      defer { close(its) }
      var actions = posix_spawn_file_actions_t()
      posix_spawn_file_actions_init(&actions)
      defer { posix_spawn_file_actions_destroy(&actions) }
      posix_spawn_file_actions_adddup2(&actions, its, 2)
      if let socket { posix_spawn_file_actions_adddup2(&actions, socket, 3) }
      var words = (["fusermount3"] + arguments).map { strdup($0) } + [nil]
      var environment = [strdup("_FUSE_COMMFD=3"), nil]
      defer { for word in words + environment { free(word) } }
      var pid: pid_t = 0
      let error = posix_spawnp(&pid, "fusermount3", &actions, nil, &words, &environment)
      guard error == 0 else {
        close(ours)
        throw error == ENOENT ? .noHelper : .system(doing: "start fusermount3", errno: error)
      }
      (self.pid, self.errorOutput) = (pid, ours)
    }

    /// Waits for the end of the program.
    func waitForExit() throws(FUSEMountError) {
      defer { close(self.errorOutput) }
      let words = (try? readAll(self.errorOutput, "a pipe")) ?? []
      var status: Int32 = 0
      while waitpid(self.pid, &status, 0) < 0 {
        if errno != EINTR { throw .system(doing: "wait for fusermount3", errno: errno) }
      }
      guard status != 0 else { return }
      let text = String(decoding: words, as: UTF8.self).split(separator: "\n").joined(separator: " ")
      throw .refused(text.isEmpty ? "fusermount3 failed, with status \(status)." : text)
    }
  }
}
