// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// The kind of answer that the kernel expects for a request. With any other, the request would fail or stay unanswered.
enum ExpectedReply: Hashable, Sendable {
  case nothing
  case entry
  case attributes
  case opened(isDirectory: Bool, flags: Int32)
  case created(flags: Int32)
  case bytes(max: Int)
  /// An extended attribute, or only its size if `max` is 0.
  case extendedAttribute(max: Int)
  case written(max: Int)
  case directory(FUSEDirectoryListing.Options)
  case statistics
  case lock
  case offset
}

/// A message to the kernel, which must be sent with a single write.
struct KernelReply: Equatable {
  /// The id of the request that this answers; 0 for a notification.
  let unique: UInt64
  /// In an answer, 0 or a negative `errno`. In a notification, its code.
  let negativeErrnoOrCode: Int32
  /// The bytes after the header, without `payload`.
  private(set) var body: [UInt8] = []
  /// Long contents, which follow `body`. They are separate, so that they need not be copied.
  private(set) var payload: [UInt8] = []
  /// Whether a byte follows that the kernel cannot read; see ``FUSENotification/size(_:_:)``.
  private(set) var appendsUnreadableByte = false

  /// - Parameter errno: an invalid number becomes EIO. The kernel would refuse it, and the program would wait forever.
  init(unique: UInt64, errno: Int32) {
    self.unique = unique
    self.negativeErrnoOrCode = -((1...511).contains(errno) ? errno : EIO)
  }

  /// Encodes a reply. If it does not match the request, it becomes EIO.
  init(unique: UInt64, _ reply: FUSEReply, as form: ExpectedReply) {
    var (body, payload): ([UInt8], [UInt8]) = ([], [])
    self =
      reply.encode(as: form, into: &body, and: &payload).map { KernelReply(unique: unique, errno: $0) }
      ?? KernelReply(unique: unique, error: 0, body: body, payload: payload)
  }

  private init(unique: UInt64, error: Int32, body: [UInt8], payload: [UInt8]) {
    (self.unique, self.negativeErrnoOrCode, self.body, self.payload) = (unique, error, body, payload)
  }

  /// The answer to the kernel's first message.
  init(unique: UInt64, _ agreement: KernelAgreement) {
    (self.unique, self.negativeErrnoOrCode) = (unique, 0)
    agreement.encode(into: &self.body)
  }

  /// A notification, which the kernel did not ask for.
  init(_ notification: FUSENotification) {
    (self.unique, self.negativeErrnoOrCode) = (0, notification.code)
    notification.encode(into: &self.body)
    if case .size = notification { self.appendsUnreadableByte = true }
  }

  var byteCount: Int {
    Self.headerByteCount + self.body.count + self.payload.count + (self.appendsUnreadableByte ? 1 : 0)
  }

  /// Size of `struct fuse_out_header`: length, error, and the id of the request.
  static let headerByteCount = 16
}

extension FUSEReply {
  /// Encodes a reply. Returns the error to send instead, if any.
  fileprivate func encode(as form: ExpectedReply, into body: inout [UInt8], and payload: inout [UInt8]) -> Int32? {
    switch (form, self) {
    case (.nothing, .done): break
    case (.entry, .entry(let entry)), (.entry, .lastKnownEntry(let entry)):
      body.reserveCapacity(FUSEEntry.byteCount)
      entry.encode(into: &body)
    case (.created, .created(let entry, let opened)):
      body.reserveCapacity(FUSEEntry.byteCount + 16)
      entry.encode(into: &body)
      opened.encode(into: &body)
    case (.attributes, .attributes(let attributes, let duration)):
      let validity = CacheDuration(duration)
      body.reserveCapacity(16 + FUSEAttributes.byteCount)
      body.append(native: validity.seconds)
      body.append(native: validity.nanoseconds)
      body.appendZeros(4)
      attributes.encode(into: &body)
    case (.opened, .opened(let opened)): opened.encode(into: &body)
    case (.bytes(let max), .bytes(let bytes)) where bytes.count <= max: payload = bytes
    case (.extendedAttribute(max: 0), .bytes(let bytes)):
      body.append(native: UInt32(clamping: bytes.count))
      body.appendZeros(4)
    case (.extendedAttribute(let max), .bytes(let bytes)):
      guard bytes.count <= max else { return ERANGE }
      payload = bytes
    case (.written(let max), .written(let count)) where (0...max).contains(count):
      body.append(native: UInt32(clamping: count))
      body.appendZeros(4)
    case (.directory(let form), .directory(let listing)) where listing.options == form: payload = listing.bytes
    case (.statistics, .statistics(let statistics)): statistics.encode(into: &body)
    case (.lock, .lock(let lock)):
      body.append(native: lock?.range.lowerBound ?? 0)
      body.append(native: lock?.range.upperBound ?? 0)
      body.append(native: (lock?.kind ?? .none).fcntlLockType)
      body.append(native: lock?.pid ?? 0)
    case (.offset, .offset(let offset)): body.append(native: offset)
    case (_, .failed(let errno)): return errno
    default: return EIO
    }
    return nil
  }
}

extension FUSEOpenReply {
  /// `struct fuse_open_out`.
  fileprivate func encode(into bytes: inout [UInt8]) {
    bytes.append(native: self.handle.rawValue)
    bytes.append(native: self.options.rawValue)
    bytes.appendZeros(4)
  }
}

extension FUSEStatistics {
  /// `struct fuse_kstatfs`.
  fileprivate func encode(into bytes: inout [UInt8]) {
    for count in [
      self.blockCount, self.freeBlockCount, self.availableBlockCount, self.fileCountMax, self.freeFileCount,
    ] { bytes.append(native: count) }
    for number in [self.blockSize, self.nameByteCountMax, self.blockSize] { bytes.append(native: number) }
    bytes.appendZeros(28)
  }
}
