// SPDX-License-Identifier: Apache-2.0

import Glibc
import TestSupport
import Testing

@testable import FUSE

/// A message as the kernel writes it, field by field as in `<linux/fuse.h>`.
struct Sample: CustomTestStringConvertible {
  let opcode: UInt32
  let body: [UInt8]
  let operation: FUSEOperation
  let form: ExpectedReply

  var testDescription: String { "\(self.opcode)" }

  init(_ opcode: UInt32, _ fields: [Any], _ operation: FUSEOperation, _ form: ExpectedReply) {
    self.opcode = opcode
    self.body = Self.bytes(fields)
    self.operation = operation
    self.form = form
  }

  /// Encodes numbers as they are, texts with a final zero, and arrays of bytes without one.
  static func bytes(_ fields: [Any]) -> [UInt8] {
    fields.reduce(into: []) { bytes, field in
      switch field {
      case let number as UInt32: bytes.append(native: number)
      case let number as UInt64: bytes.append(native: number)
      case let text as String: bytes += Array(text.utf8) + [0]
      case let raw as [UInt8]: bytes += raw
      default: Issue.record("\(field) is no field")
      }
    }
  }

  static func message(_ opcode: UInt32, _ body: [UInt8], length: UInt32? = nil) -> [UInt8] {
    let header: [Any] = [
      length ?? UInt32(40 + body.count), opcode, UInt64(77), UInt64(5), UInt32(1000), UInt32(100), UInt32(4321),
      UInt32(0),
    ]
    return Self.bytes(header) + body
  }

  var message: [UInt8] { Self.message(self.opcode, self.body) }

  private static let handle = FUSEHandle(rawValue: 9)
  private static let (u32, u64) = (UInt32(0), UInt64(0))
  private static let lock = FUSELock(
    kind: .exclusive, range: 10...19, owner: FUSELockOwner(rawValue: 8), pid: 4321, isFlock: false)
  private static var lockFields: [Any] { [UInt64(9), UInt64(8), UInt64(10), UInt64(19), UInt32(1), UInt32(4321)] }

  static let all: [Sample] = {
    var change = FUSEAttributeChange()
    change.mode = 0o4755
    change.uid = 11
    change.gid = 12
    change.size = 13
    change.accessed = .now
    change.modified = .at(FUSETime(seconds: -2, nanoseconds: 15))
    change.handle = Self.handle
    change.clearsSetID = true
    let valid: UInt32 = 0b1000_1111_1111
    var onlySize = FUSEAttributeChange()
    onlySize.size = 13
    let attributes: [Any] = [
      UInt64(9), UInt64(13), Self.u64, UInt64(1), UInt64(bitPattern: -2), UInt64(3), UInt32(14), UInt32(15), UInt32(16),
      UInt32(0o104755), Self.u32, UInt32(11), UInt32(12), Self.u32,
    ]
    let name = Array("name".utf8)
    let form = FUSEDirectoryListing.Options(byteCountMax: 4096, hasEntries: false)
    let fullForm = FUSEDirectoryListing.Options(byteCountMax: 4096, hasEntries: true)
    let place: [Any] = [UInt64(9), UInt64(3), UInt32(4096), Self.u32, Self.u64, UInt32(2), Self.u32]
    let copy = FUSECopy(
      source: Self.handle, sourceOffset: 1, targetNode: FUSENode(rawValue: 6), target: FUSEHandle(rawValue: 10),
      targetOffset: 2, byteCount: 3)
    return [
      Sample(1, ["name"], .lookup(name: name), .entry),
      Sample(3, [UInt32(1), Self.u32, UInt64(9)], .getattr(Self.handle), .attributes),
      Sample(3, [Self.u32, Self.u32, UInt64(9)], .getattr(nil), .attributes),
      Sample(4, [valid, Self.u32] + attributes, .setattr(change), .attributes),
      Sample(4, [UInt32(8), Self.u32] + attributes, .setattr(onlySize), .attributes),
      Sample(5, [], .readlink, .bytes(max: 4095)),
      Sample(6, ["name", "../a"], .symlink(name: name, target: Array("../a".utf8)), .entry),
      Sample(
        8, [UInt32(0o020644), UInt32(259), UInt32(0o22), Self.u32, "name"],
        .mknod(name: name, mode: 0o020644, device: 259), .entry),
      Sample(9, [UInt32(0o755), UInt32(0o22), "name"], .mkdir(name: name, mode: 0o040755), .entry),
      Sample(10, ["name"], .unlink(name: name), .nothing),
      Sample(11, ["name"], .rmdir(name: name), .nothing),
      Sample(
        12, [UInt64(6), "name", "b"],
        .rename(name: name, directory: FUSENode(rawValue: 6), newName: [98], []), .nothing),
      Sample(
        45, [UInt64(6), UInt32(2), Self.u32, "name", "b"],
        .rename(name: name, directory: FUSENode(rawValue: 6), newName: [98], .exchange), .nothing),
      Sample(13, [UInt64(6), "name"], .link(existing: FUSENode(rawValue: 6), name: name), .entry),
      Sample(
        14, [UInt32(0o1001), UInt32(1)], .open(flags: 0o1001, clearsSetID: true),
        .opened(isDirectory: false, flags: 0o1001)),
      Sample(15, place, .read(Self.handle, offset: 3, byteCount: 4096, flags: 2, fillsCache: true), .bytes(max: 4096)),
      Sample(
        15, [UInt64(9), UInt64(3), UInt32(4096), UInt32(2), Self.u64, UInt32(2), Self.u32],
        .read(Self.handle, offset: 3, byteCount: 4096, flags: 2), .bytes(max: 4096)),
      Sample(
        16, [UInt64(9), UInt64(3), UInt32(2), UInt32(5), Self.u64, UInt32(1), Self.u32, [7, 8] as [UInt8]],
        .write(
          FUSEWrite(handle: Self.handle, offset: 3, bytes: [7, 8], flags: 1, clearsSetID: true, isFromCache: true)),
        .written(max: 2)),
      Sample(17, [], .statfs, .statistics),
      Sample(18, [UInt64(9), UInt32(2), UInt32(1), UInt64(8)], .release(Self.handle, flags: 2, flock: nil), .nothing),
      Sample(
        18, [UInt64(9), UInt32(2), UInt32(2), UInt64(8)],
        .release(Self.handle, flags: 2, flock: FUSELockOwner(rawValue: 8)), .nothing),
      Sample(20, [UInt64(9), UInt32(1), Self.u32], .fsync(Self.handle, dataOnly: true), .nothing),
      Sample(
        21, [UInt32(3), UInt32(1), "user.a", [0, 1, 2] as [UInt8]],
        .setxattr(name: Array("user.a".utf8), value: [0, 1, 2], .ifAbsent), .nothing),
      Sample(22, [UInt32(9), Self.u32, "user.a"], .getxattr(name: Array("user.a".utf8)), .extendedAttribute(max: 9)),
      Sample(23, [Self.u32, Self.u32], .listxattr, .extendedAttribute(max: 0)),
      Sample(24, ["user.a"], .removexattr(name: Array("user.a".utf8)), .nothing),
      Sample(25, [UInt64(9), Self.u64, UInt64(8)], .flush(Self.handle, FUSELockOwner(rawValue: 8)), .nothing),
      Sample(27, [UInt32(2), Self.u32], .opendir(flags: 2), .opened(isDirectory: true, flags: 2)),
      Sample(28, place, .readdir(Self.handle, offset: 3, form), .directory(form)),
      Sample(44, place, .readdir(Self.handle, offset: 3, fullForm), .directory(fullForm)),
      Sample(29, [UInt64(9), UInt32(2), Self.u32, Self.u64], .releasedir(Self.handle), .nothing),
      Sample(30, [UInt64(9), Self.u32, Self.u32], .fsyncdir(Self.handle, dataOnly: false), .nothing),
      Sample(31, Self.lockFields + [Self.u32, Self.u32], .getlk(Self.handle, Self.lock), .lock),
      Sample(32, Self.lockFields + [Self.u32, Self.u32], .setlk(Self.handle, Self.lock, waits: false), .nothing),
      Sample(33, Self.lockFields + [Self.u32, Self.u32], .setlk(Self.handle, Self.lock, waits: true), .nothing),
      Sample(34, [UInt32(6), Self.u32], .access(mask: 6), .nothing),
      Sample(
        35, [UInt32(0o102), UInt32(0o100644), UInt32(0o22), Self.u32, "name"],
        .create(name: name, mode: 0o100644, flags: 0o102, clearsSetID: false), .created(flags: 0o102)),
      Sample(
        43, [UInt64(9), UInt64(3), UInt64(4), UInt32(1), Self.u32],
        .fallocate(Self.handle, offset: 3, byteCount: 4, mode: 1), .nothing),
      Sample(46, [UInt64(9), UInt64(3), UInt32(4), Self.u32], .lseek(Self.handle, offset: 3, whence: 4), .offset),
      Sample(
        47, [UInt64(9), UInt64(1), UInt64(6), UInt64(10), UInt64(2), UInt64(3), Self.u64], .copyFileRange(copy),
        .written(max: 3)),
    ]
  }()
}

@Suite("Messages from the kernel")
struct KernelMessageTests {
  private func read(_ bytes: [UInt8]) -> KernelMessage? { bytes.withUnsafeBytes { KernelMessage($0) } }

  @Test("All known messages are decoded", arguments: Sample.all)
  func understood(sample: Sample) {
    let request = FUSERequest(
      unique: 77, node: FUSENode(rawValue: 5), uid: 1000, gid: 100, callingThreadID: 4321, operation: sample.operation)
    #expect(self.read(sample.message) == .request(request, sample.form))
  }

  @Test("Messages without an answer are recognized")
  func unanswered() {
    let one = Sample.message(2, Sample.bytes([UInt64(3)]))
    #expect(self.read(one) == .forget([FUSEForgottenNode(node: FUSENode(rawValue: 5), lookupCount: 3)]))
    let two = Sample.message(42, Sample.bytes([UInt32(2), UInt32(0), UInt64(8), UInt64(1), UInt64(9), UInt64(4)]))
    let nodes = [(8, 1), (9, 4)].map { FUSEForgottenNode(node: FUSENode(rawValue: $0), lookupCount: $1) }
    #expect(self.read(two) == .forget(nodes))
    #expect(self.read(Sample.message(36, Sample.bytes([UInt64(12)]))) == .interrupt(unique: 12))
  }

  @Test("Unknown and invalid messages are refused")
  func refused() {
    func refusal(_ opcode: UInt32, _ fields: [Any]) -> KernelMessage? {
      self.read(Sample.message(opcode, Sample.bytes(fields)))
    }
    #expect(refusal(39, []) == .refused(unique: 77, errno: ENOSYS))
    #expect(refusal(4_000_000_000, [UInt64(1)]) == .refused(unique: 77, errno: ENOSYS))
    let invalid = KernelMessage.refused(unique: 77, errno: EINVAL)
    for name in ["", ".", "..", "a/b", "/", String(repeating: "n", count: 1025)] {
      #expect(refusal(1, [name]) == invalid)
      #expect(refusal(12, [UInt64(6), "a", name]) == invalid)
    }
    #expect(refusal(1, [Array("no end".utf8)]) == invalid)
    // The flag for a name that hides another one is only for stacked filesystems.
    #expect(refusal(45, [UInt64(6), UInt32(4), UInt32(0), "a", "b"]) == invalid)
    let lock: [Any] = [UInt64(9), UInt64(8), UInt64(20), UInt64(19), UInt32(1), UInt32(1), UInt32(0), UInt32(0)]
    #expect(refusal(32, lock) == invalid)
    // The announced length exceeds the message.
    #expect(refusal(42, [UInt32(2), UInt32(0), UInt64(8), UInt64(1)]) == invalid)
    #expect(refusal(42, [UInt32.max, UInt32(0), UInt64(8), UInt64(1)]) == invalid)
    #expect(refusal(21, [UInt32.max, UInt32(1), "user.a", [1] as [UInt8]]) == invalid)
  }

  @Test("Truncated messages are refused at any length", arguments: Sample.all)
  func truncated(sample: Sample) {
    for count in 0..<sample.body.count {
      let message = self.read(Sample.message(sample.opcode, Array(sample.body[..<count])))
      // The padding at the end has no meaning.
      guard case .request(let request, _) = message else {
        #expect(message == .refused(unique: 77, errno: EINVAL))
        continue
      }
      #expect(request.operation == sample.operation)
    }
    let whole = sample.message
    for count in 0..<whole.count { #expect(self.read(Array(whole[..<count])) == nil) }
  }

  @Test("Random messages do no harm")
  func anything() {
    var random = SeededRandom()
    for _ in 0..<20_000 {
      var bytes = Sample.all.randomElement(using: &random)?.message ?? []
      for _ in 0..<random.number(1...6) {
        switch random.number(0...3) {
        case 0: bytes[random.number(0...bytes.count - 1)] = random.chance(50) ? 0xff : UInt8(random.number(0...255))
        case 1: bytes += random.bytes(random.number(1...64))
        case 2 where bytes.count > 41: bytes.removeLast(random.number(1...bytes.count - 41))
        default: bytes.replaceSubrange(4..<8, with: Sample.bytes([UInt32(random.number(0...60))]))
        }
      }
      if random.chance(90) { bytes.replaceSubrange(..<4, with: Sample.bytes([UInt32(bytes.count)])) }
      _ = self.read(bytes)
      _ = self.read(random.bytes(random.number(0...200)))
    }
  }
}
