// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// A message from the kernel. Each read of the device returns one.
enum KernelMessage: Equatable {
  /// The first message, with the kernel's protocol version.
  case initialise(unique: UInt64, KernelOffer)
  /// A request that needs an answer of this form.
  case request(FUSERequest, ExpectedReply)
  /// Needs no answer.
  case forget([FUSEForgottenNode])
  /// A program that waits for the answer to a request has got a signal. Needs no answer.
  case interrupt(unique: UInt64)
  /// A request that must be answered with this error, because it is unknown or malformed.
  case refused(unique: UInt64, errno: Int32)

  /// Decodes a message; nil for bytes without a valid header, which cannot be answered.
  ///
  /// The layouts are those of `<linux/fuse.h>` from protocol 7.31 on.
  init?(_ bytes: UnsafeRawBufferPointer) {
    var reader = WireReader(bytes)
    guard let header = try? Header(&reader), header.byteCount == bytes.count else { return nil }
    do throws(Refusal) {
      self = try KernelMessage.decodeBody(header, &reader)
    } catch {
      self = .refused(unique: header.unique, errno: error.errno)
    }
  }

  /// `struct fuse_in_header`.
  private struct Header {
    let byteCount: UInt32
    let opcode: UInt32
    let unique: UInt64
    let node: FUSENode
    let uid: UInt32
    let gid: UInt32
    let pid: UInt32

    init(_ reader: inout WireReader) throws(WireReader.Malformed) {
      self.byteCount = try reader.number()
      self.opcode = try reader.number()
      self.unique = try reader.number()
      self.node = FUSENode(rawValue: try reader.number())
      self.uid = try reader.number()
      self.gid = try reader.number()
      self.pid = try reader.number()
      try reader.skip(4)
    }
  }

  private struct Refusal: Error {
    let errno: Int32
  }

  private static func decodeBody(_ header: Header, _ reader: inout WireReader) throws(Refusal) -> KernelMessage {
    do throws(WireReader.Malformed) {
      switch header.opcode {
      case 26: return .initialise(unique: header.unique, try KernelOffer(&reader))
      case 2:
        return .forget([FUSEForgottenNode(node: header.node, lookupCount: try reader.number())])
      case 42:
        let count: UInt32 = try reader.number()
        try reader.skip(4)
        guard Int(count) <= reader.remainingByteCount / 16 else { throw WireReader.Malformed() }
        var forgotten: [FUSEForgottenNode] = []
        forgotten.reserveCapacity(Int(count))
        for _ in 0..<count {
          let node = FUSENode(rawValue: try reader.number())
          forgotten.append(FUSEForgottenNode(node: node, lookupCount: try reader.number()))
        }
        return .forget(forgotten)
      case 36: return .interrupt(unique: try reader.number())
      default: break
      }
      guard let (operation, form) = try FUSEOperation.decode(header.opcode, &reader) else {
        return .refused(unique: header.unique, errno: ENOSYS)
      }
      let request = FUSERequest(
        unique: header.unique, node: header.node, uid: header.uid, gid: header.gid, callingThreadID: header.pid,
        operation: operation)
      return .request(request, form)
    } catch {
      throw Refusal(errno: EINVAL)
    }
  }
}
