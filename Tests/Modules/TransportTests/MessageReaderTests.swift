// SPDX-License-Identifier: Apache-2.0

import CZlib
import TestSupport
import Testing

@testable import Transport

@Suite("Reading messages from a stream")
struct MessageReaderTests {
  /// A message in gRPC's framing.
  static func framed(_ message: [UInt8], flags: UInt8 = 0) -> [UInt8] {
    [flags] + withUnsafeBytes(of: UInt32(message.count).bigEndian) { Array($0) } + message
  }

  /// Reads bytes in pieces of this size. Returns the messages and the error, if any.
  private static func read(
    _ bytes: [UInt8], by cut: Int = .max, limit: Int = 70_000, inflating: Bool = false
  ) -> ([[UInt8]], MessageRefusal?, isInsideMessage: Bool) {
    var reader = MessageReader(byteCountMax: limit)
    reader.acceptsCompressed = inflating
    var queue = MessageQueue<ReceivedMessage>()
    var refusal: MessageRefusal?
    var rest = bytes[...]
    while !rest.isEmpty, refusal == nil {
      refusal = rest.prefix(cut).withUnsafeBytes { reader.read($0, into: &queue) }
      rest = rest.dropFirst(cut)
    }
    var messages: [[UInt8]] = []
    while let message = queue.popFirst() {
      guard message.isCompressed else {
        messages.append(message.bytes)
        continue
      }
      switch MessageInflater().inflate(message.bytes, byteCountMax: limit) {
      case .success(let inflated): messages.append(inflated)
      case .failure(let failure): return (messages, failure, reader.isInsideMessage)
      }
    }
    return (messages, refusal, reader.isInsideMessage)
  }

  @Test("Messages are complete, however the frames divide them", arguments: [1, 2, 3, 4, 5, 6, 7, 1000, 16_384, .max])
  func cuts(_ cut: Int) {
    let messages = [0, 1, 5, 300, 0, 70_000].map { [UInt8](repeating: 0xFF, count: $0) }
    let (found, refusal, isInside) = Self.read(messages.flatMap { Self.framed($0) }, by: cut)
    #expect(found == messages)
    #expect(refusal == nil)
    #expect(!isInside)
  }

  @Test("A message that is too large is refused by its length, before it arrives")
  func tooLarge() {
    let (found, refusal, _) = Self.read(Self.framed([1]) + [0, 0xFF, 0xFF, 0xFF, 0xFF], limit: 1 << 20)
    #expect(found == [[1]])
    #expect(refusal == .tooLarge(byteCount: 0xFFFF_FFFF, limit: 1 << 20))
  }

  static func compressed(_ message: [UInt8]) -> [UInt8] {
    var count = compressBound(UInt(message.count))
    var output = [UInt8](repeating: 0, count: Int(count))
    #expect(compress(&output, &count, message, UInt(message.count)) == Z_OK)
    return Array(output.prefix(Int(count)))
  }

  @Test("Messages are decompressed if the call names the compression")
  func compression() {
    let message = Array("Blocktree ".utf8) + [UInt8](repeating: 7, count: 50_000)
    let bytes = Self.framed(Self.compressed(message), flags: 1) + Self.framed([1])
    #expect(Self.read(bytes, by: 10, inflating: true).0 == [message, [1]])
    #expect(Self.read(bytes).1 == .unannouncedCompression)
    #expect(Self.read(Self.framed([1], flags: 2), inflating: true).1 == .malformed)
    #expect(Self.read(Self.framed([1, 2, 3], flags: 1), inflating: true).1 == .malformed)
    #expect(Self.read(Self.framed(Self.compressed(message).dropLast(4), flags: 1), inflating: true).1 == .malformed)
  }

  @Test("Messages that expand beyond the limit are refused")
  func expansion() {
    let bytes = Self.framed(Self.compressed([UInt8](repeating: 0, count: 10_000_000)), flags: 1)
    #expect(bytes.count < 20_000)
    let (found, refusal, _) = Self.read(bytes, inflating: true)
    #expect(found.isEmpty)
    guard case .tooLarge(_, limit: 70_000)? = refusal else {
      return #expect(Bool(false), "\(String(describing: refusal))")
    }
  }

  @Test("Messages keep their order in a queue of any length")
  func queue() {
    var queue = MessageQueue<[UInt8]>()
    var random = SeededRandom(seed: 1)
    var (last, next) = (0, 0)
    for _ in 0..<10_000 {
      if random.bool() {
        queue.append(withUnsafeBytes(of: last) { Array($0) })
        last += 1
      } else if let message = queue.popFirst() {
        #expect(message == withUnsafeBytes(of: next) { Array($0) })
        next += 1
      } else {
        #expect(next == last)
      }
    }
    #expect(queue.isEmpty == (next == last))
  }
}
