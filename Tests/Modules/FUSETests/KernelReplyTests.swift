// SPDX-License-Identifier: Apache-2.0

import Glibc
import Testing

@testable import FUSE

@Suite("Replies to the kernel")
struct KernelReplyTests {
  private let attributes = FUSEAttributes(
    inode: 1, mode: 0o100644, linkCount: 2, uid: 3, gid: 4, device: 5, size: 513, accessed: time(6), modified: time(7),
    changed: time(8))

  private static func time(_ seconds: Int64) -> FUSETime {
    FUSETime(seconds: seconds, nanoseconds: UInt32(seconds) * 10)
  }

  private func reply(_ reply: FUSEReply, _ form: ExpectedReply) -> KernelReply {
    KernelReply(unique: 1, reply, as: form)
  }

  /// The fields of `struct fuse_attr`.
  private var attributeFields: [Any] {
    [UInt64(1), UInt64(513), UInt64(2), UInt64(6), UInt64(7), UInt64(8), UInt32(60), UInt32(70), UInt32(80)]
      + [0o100644, 2, 3, 4, 5, 65_536, 0].map { UInt32($0) }
  }

  @Test("Replies have the layout of the kernel's structures")
  func layouts() {
    let entry = FUSEEntry(
      node: FUSENode(rawValue: 20), generation: 21, attributes: self.attributes, nameValidFor: .milliseconds(1_500),
      attributesValidFor: .seconds(2))
    let entryFields: [Any] =
      [UInt64(20), UInt64(21), UInt64(1), UInt64(2), UInt32(500_000_000), UInt32(0)] + self.attributeFields
    #expect(self.reply(.entry(entry), .entry).body == Sample.bytes(entryFields))
    #expect(self.reply(.lastKnownEntry(entry), .entry) == self.reply(.entry(entry), .entry))
    let opened = FUSEOpenReply(FUSEHandle(rawValue: 22), [.direct, .keepsCache])
    let openedFields: [Any] = [UInt64(22), UInt32(3), UInt32(0)]
    #expect(self.reply(.opened(opened), .opened(isDirectory: false, flags: 0)).body == Sample.bytes(openedFields))
    #expect(
      self.reply(.created(entry, opened), .created(flags: 0)).body == Sample.bytes(entryFields + openedFields))
    #expect(
      self.reply(.attributes(self.attributes, validFor: .zero), .attributes).body
        == Sample.bytes([UInt64(0), UInt32(0), UInt32(0)] + self.attributeFields))
    #expect(self.reply(.written(3), .written(max: 3)).body == Sample.bytes([UInt32(3), UInt32(0)]))
    #expect(self.reply(.offset(3), .offset).body == Sample.bytes([UInt64(3)]))
    let lock = FUSELock(kind: .shared, range: 1...2, owner: FUSELockOwner(rawValue: 3), pid: 4, isFlock: false)
    #expect(self.reply(.lock(lock), .lock).body == Sample.bytes([UInt64(1), UInt64(2), UInt32(0), UInt32(4)]))
    #expect(self.reply(.lock(nil), .lock).body == Sample.bytes([UInt64(0), UInt64(0), UInt32(2), UInt32(0)]))
    let statistics = FUSEStatistics(
      blockSize: 1, blockCount: 2, freeBlockCount: 3, availableBlockCount: 4, fileCount: 5, freeFileCount: 6,
      longestName: 7)
    #expect(
      self.reply(.statistics(statistics), .statistics).body
        == Sample.bytes([2, 3, 4, 5, 6].map { UInt64($0) } + [1, 7, 1, 0, 0, 0, 0, 0, 0, 0].map { UInt32($0) }))
    #expect(self.reply(.done, .nothing) == KernelReply(unique: 1, .done, as: .nothing))
    #expect(self.reply(.done, .nothing).byteCount == 16)
  }

  @Test("Extended attributes are returned in the requested form")
  func extendedAttributes() {
    #expect(self.reply(.bytes([1, 2]), .extendedAttribute(max: 0)).body == Sample.bytes([UInt32(2), UInt32(0)]))
    #expect(self.reply(.bytes([1, 2]), .extendedAttribute(max: 2)).payload == [1, 2])
    #expect(self.reply(.bytes([1, 2]), .extendedAttribute(max: 1)).negativeErrnoOrCode == -ERANGE)
  }

  @Test("A reply that the kernel would reject becomes an error, because a program is waiting")
  func refused() {
    #expect(self.reply(.done, .entry).negativeErrnoOrCode == -EIO)
    #expect(self.reply(.bytes([1, 2]), .bytes(max: 1)).negativeErrnoOrCode == -EIO)
    #expect(self.reply(.written(3), .written(max: 2)).negativeErrnoOrCode == -EIO)
    #expect(self.reply(.written(-1), .written(max: 2)).negativeErrnoOrCode == -EIO)
    #expect(self.reply(.failed(ENOENT), .entry).negativeErrnoOrCode == -ENOENT)
    for errno: Int32 in [0, -1, 512, .min, .max] {
      #expect(self.reply(.failed(errno), .entry).negativeErrnoOrCode == -EIO)
    }
    let listing = FUSEDirectoryListing(FUSEDirectoryListing.Options(byteCountMax: 9, hasEntries: false))
    let other = FUSEDirectoryListing.Options(byteCountMax: 8, hasEntries: false)
    #expect(self.reply(.directory(listing), .directory(other)).negativeErrnoOrCode == -EIO)
  }

  @Test("A directory listing fits into the program's buffer")
  func directory() {
    var listing = FUSEDirectoryListing(FUSEDirectoryListing.Options(byteCountMax: 80, hasEntries: false))
    #expect(listing.append(name: [65], inode: 7, mode: 0o040755, offset: 1) == true)
    #expect(listing.append(name: Array("12345678".utf8), inode: 8, mode: 0o100644, offset: 2) == true)
    // Two entries of 32 bytes are in the buffer, and this one needs as many again.
    let isAdded = listing.append(name: [66], inode: 9, mode: 0, offset: 3) {
      Issue.record("It has no room.")
      return nil
    }
    #expect(!isAdded)
    let fields: [Any] = [
      UInt64(7), UInt64(1), UInt32(1), UInt32(4), [65, 0, 0, 0, 0, 0, 0, 0] as [UInt8],
      UInt64(8), UInt64(2), UInt32(8), UInt32(8), Array("12345678".utf8),
    ]
    #expect(listing.bytes == Sample.bytes(fields))

    var full = FUSEDirectoryListing(FUSEDirectoryListing.Options(byteCountMax: 400, hasEntries: true))
    let entry = FUSEEntry(node: FUSENode(rawValue: 20), attributes: self.attributes)
    #expect(full.append(name: [46], inode: 7, mode: 0o040755, offset: 1) == true)
    let second = full.append(name: [65], inode: 1, mode: 0o100644, offset: 2) { entry }
    let third = full.append(name: [66], inode: 1, mode: 0o100644, offset: 3) { entry }
    #expect(second && !third)
    #expect(full.nodes == [entry.node])
    #expect(full.bytes.count == 320)
    #expect(full.bytes[..<128].allSatisfy { $0 == 0 })
  }

  @Test("The first reply contains the features that both sides support")
  func agreement() throws {
    let wanted = KernelAgreement.wantedFeatures.rawValue
    let offer = KernelOffer(
      major: 7, minor: 45, features: KernelFeatures(rawValue: wanted | 1 << 16 | 1 << 40))
    let agreement = try #require(KernelAgreement(offer, pageByteCount: 4096))
    let fields: [Any] = [
      UInt32(7), UInt32(44), UInt32(1 << 20), UInt32(truncatingIfNeeded: wanted), UInt32(48 << 16 | 64),
      UInt32(1 << 20),
      UInt32(1), UInt32(256), UInt32(truncatingIfNeeded: wanted >> 32), [UInt8](repeating: 0, count: 28),
    ]
    #expect(KernelReply(unique: 1, agreement).body == Sample.bytes(fields))

    var old = offer
    old.minor = 31
    old.features = [.bigWrites, .requestPageLimit]
    #expect(KernelAgreement(old, pageByteCount: 65_536)?.features == [.bigWrites, .requestPageLimit])
    #expect(KernelAgreement(old, pageByteCount: 65_536)?.pageCountMax == 16)
    old.minor = 30
    #expect(KernelAgreement(old, pageByteCount: 4096) == nil)
    // The kernel asks again when it learns the supported major version.
    old.major = 8
    #expect(KernelAgreement(old, pageByteCount: 4096) != nil)
  }

  @Test("Notifications can be sent without a request")
  func notifications() {
    let directory = FUSENode(rawValue: 2)
    func bytes(_ notification: FUSENotification) -> [UInt8] { KernelReply(notification).body }
    #expect(KernelReply(.names) == KernelReply(.names))
    #expect(KernelReply(.names).negativeErrnoOrCode == 8)
    #expect(KernelReply(.names).byteCount == 16)
    #expect(bytes(.attributes(directory)) == Sample.bytes([UInt64(2), UInt64.max, UInt64(0)]))
    #expect(
      bytes(.contents(directory, offset: 3, byteCount: 4)) == Sample.bytes([UInt64(2), UInt64(3), UInt64(4)]))
    #expect(bytes(.name([65], in: directory)) == Sample.bytes([UInt64(2), UInt32(1), UInt32(0), "A"]))
    #expect(bytes(.expiredName([65], in: directory)) == Sample.bytes([UInt64(2), UInt32(1), UInt32(1), "A"]))
  }
}
