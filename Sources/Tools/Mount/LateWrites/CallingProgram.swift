// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support

/// A process of this machine, with all its threads. Threads that the mount cannot see count as one program.
struct CallingProgram: Hashable, Sendable {
  private let process: UInt32
  /// Distinguishes processes that get the same id.
  private let startTime: UInt64
  // These two can change while the process runs.
  private let name: String
  private let parent: UInt32

  private static let readByteCountMax: Int = 4_096

  /// - Parameter thread: must be waiting for an answer. While a thread starts another program, reading its `stat` can
  ///   wait for this mount.
  init(thread: UInt32) {
    var (process, stat): (UInt32, Stat?) = (thread, Stat(of: thread))
    if stat?.isMainThread == false {
      let line: ArraySlice<UInt8>? = Self.read("status", of: thread).split(separator: UInt8(ascii: "\n"))
        .first { $0.starts(with: "Tgid:\t".utf8) }
      process = line.flatMap { UInt32(String(decoding: $0.dropFirst(6), as: UTF8.self)) } ?? thread
      stat = Stat(of: process)
    }
    (self.process, self.startTime) = (process, stat?.startTime ?? 0)
    (self.name, self.parent) = (stat?.name ?? "", stat?.parent ?? 0)
  }

  static func == (left: Self, right: Self) -> Bool {
    left.process == right.process && left.startTime == right.startTime
  }

  func hash(into hasher: inout Hasher) { hasher.combine(self.process) }

  var hasEnded: Bool { self.process != 0 && kill(pid_t(clamping: self.process), 0) != 0 && errno == ESRCH }

  /// An id for a thread's process that differs from all others, also in other mounts. Nil for a thread that the mount
  /// cannot see. Throws if the thread no longer waits.
  static func id(ofThread thread: UInt32) throws -> UInt64? {
    try Task.checkCancellation()
    let program: CallingProgram = CallingProgram(thread: thread)
    guard program.startTime != 0 else { return nil }
    // Each mount's hashes have a random seed.
    return UInt64(truncatingIfNeeded: [UInt64(program.process), program.startTime].hashValue)
  }

  var role: KnownNames.CommandRole? {
    KnownNames.role(ofCommand: self.name) {
      let bytes: [UInt8] = Self.read("cmdline", of: self.process)
      guard !bytes.isEmpty, bytes.count < Self.readByteCountMax else { return nil }
      return bytes.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
    }
  }

  /// The parent, if it has the same name: `tar` opens a compressed archive in a copy of itself.
  var forkedFrom: CallingProgram? {
    Self.read("comm", of: self.parent).elementsEqual("\(self.name)\n".utf8) ? CallingProgram(thread: self.parent) : nil
  }

  func isChild(of other: CallingProgram) -> Bool { self.parent != 0 && self.parent == other.process }

  /// See proc_pid_stat(5).
  private struct Stat {
    let name: String
    let parent: UInt32?
    let startTime: UInt64?
    let isMainThread: Bool

    init?(of thread: UInt32) {
      let text: [UInt8] = CallingProgram.read("stat", of: thread)
      guard let nameEnd = text.lastIndex(of: UInt8(ascii: ")")) else { return nil }
      // These begin with the second field.
      let fields: [ArraySlice<UInt8>] = text[nameEnd...].split(separator: UInt8(ascii: " "))
      guard fields.count > 36 else { return nil }
      self.name = String(decoding: text[..<nameEnd].drop { $0 != UInt8(ascii: "(") }.dropFirst(), as: UTF8.self)
      self.parent = UInt32(String(decoding: fields[2], as: UTF8.self))
      self.startTime = UInt64(String(decoding: fields[20], as: UTF8.self))
      // Other threads have no exit signal.
      self.isMainThread = !fields[36].elementsEqual("-1".utf8)
    }
  }

  /// The beginning of a file in `/proc`; empty if it cannot be read.
  private static func read(_ name: String, of thread: UInt32) -> [UInt8] {
    let file: Int32 = open("/proc/\(thread)/\(name)", O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return [] }
    defer { close(file) }
    return [UInt8](unsafeUninitializedCapacity: Self.readByteCountMax) {
      $1 = max(0, Glibc.read(file, $0.baseAddress, $0.count))
    }
  }
}

extension Set<CallingProgram> {
  /// Inserts a program. Ended programs are dropped regularly, so the number of processes limits the set.
  mutating func add(_ program: CallingProgram) {
    if self.insert(program).inserted, self.count % 256 == 0 { self = self.filter { !$0.hasEnded } }
  }
}
