// SPDX-License-Identifier: Apache-2.0

/// Splits the bytes of a stream into messages (gRPC over HTTP/2, "Length-Prefixed-Message"). The bytes may be cut
/// anywhere.
struct MessageReader {
  /// The prefix of each message: one byte of flags, and four bytes of length.
  static let prefixByteCount = 5

  private let byteCountMax: Int
  private var prefix = (count: 0, flags: UInt8(0), length: 0)
  /// The incomplete message.
  private var message: [UInt8] = []
  private(set) var missingByteCount = 0
  /// Whether the other side has announced a compression. The reader does not decompress the messages.
  var acceptsCompressed = false

  init(byteCountMax: Int) { self.byteCountMax = byteCountMax }

  /// Whether the input ends inside a message.
  var isInsideMessage: Bool { self.missingByteCount > 0 || self.prefix.count > 0 }

  /// Appends the messages that are complete now.
  ///
  /// - Returns: the error that ends the stream. Do not call this again after an error.
  mutating func read(
    _ bytes: UnsafeRawBufferPointer, into messages: inout MessageQueue<ReceivedMessage>
  ) -> MessageRefusal? {
    var rest = bytes[...]
    while let first = rest.first {
      if self.missingByteCount > 0 {
        let step = min(self.missingByteCount, rest.count)
        self.message.append(contentsOf: UnsafeRawBufferPointer(rebasing: rest.prefix(step)))
        rest = rest.dropFirst(step)
        self.missingByteCount -= step
      } else {
        if self.prefix.count == 0 {
          self.prefix.flags = first
        } else {
          self.prefix.length = self.prefix.length << 8 | Int(first)
        }
        self.prefix.count += 1
        rest = rest.dropFirst()
        guard self.prefix.count == Self.prefixByteCount else { continue }
        if let refusal = self.beginMessage() { return refusal }
      }
      guard self.missingByteCount == 0 else { continue }
      self.finishMessage(into: &messages)
    }
    return nil
  }

  /// Called when the prefix is complete.
  private mutating func beginMessage() -> MessageRefusal? {
    let length = self.prefix.length
    guard length <= self.byteCountMax else { return .tooLarge(byteCount: length, limit: self.byteCountMax) }
    if self.prefix.flags == 1, !self.acceptsCompressed { return .unannouncedCompression }
    guard self.prefix.flags <= 1 else { return .malformed }
    self.missingByteCount = length
    self.message.reserveCapacity(length)
    return nil
  }

  private mutating func finishMessage(into messages: inout MessageQueue<ReceivedMessage>) {
    var message = ReceivedMessage(bytes: [], isCompressed: self.prefix.flags == 1)
    self.prefix = (0, 0, 0)
    swap(&message.bytes, &self.message)
    messages.append(message)
  }
}
