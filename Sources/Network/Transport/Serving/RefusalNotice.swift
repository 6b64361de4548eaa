// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// The last message to a known caller for whom the server has no room: a GOAWAY frame (RFC 9113, 6.8) in place of the
/// server's settings.
///
/// Without settings, all HTTP/2 clients assume that the connection failed, and wait before they retry. Our clients
/// understand the reason.
enum RefusalNotice {
  private static let headerByteCount = 9
  private static let goAwayFrameType: UInt8 = 7
  /// The HTTP/2 error code ENHANCE_YOUR_CALM.
  private static let enhanceYourCalmCode: UInt8 = 11

  static let bytes: [UInt8] = {
    let text = Array("too many connections".utf8)
    // Length of the payload, type, flags and stream; then the last stream, and the code.
    let header = [0, 0, UInt8(8 + text.count), Self.goAwayFrameType, 0, 0, 0, 0, 0]
    return header + [0, 0, 0, 0, 0, 0, 0, Self.enhanceYourCalmCode] + text
  }()

  /// Returns whether the first bytes of a server are this notice.
  static func isAtStart(of bytes: ByteBufferView) -> Bool {
    let head = Array(bytes.prefix(Self.headerByteCount + 8))
    return head.count == Self.headerByteCount + 8 && head[3] == Self.goAwayFrameType
      && head[13...] == [0, 0, 0, Self.enhanceYourCalmCode]
  }
}
