// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The trace and the parent span of a request: the `traceparent` of W3C Trace Context,
/// which is sent with calls between processes.
package struct TraceContext: Hashable, Sendable {
  /// 16 bytes, not all zero.
  package let traceID: TraceID
  /// 8 bytes, not all zero.
  package let spanID: UInt64
  /// Whether the trace is recorded. Every process follows the choice of the first one.
  package let isSampled: Bool

  package struct TraceID: Hashable, Sendable {
    package let high: UInt64
    package let low: UInt64

    package init(high: UInt64, low: UInt64) {
      self.high = high
      self.low = low
    }
  }

  package init(traceID: TraceID, spanID: UInt64, isSampled: Bool) {
    self.traceID = traceID
    self.spanID = spanID
    self.isSampled = isSampled
  }

  /// The name of the header and of the gRPC metadata. The environment variable has the same name in capital letters.
  package static let key = "traceparent"

  /// Parses `00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01`; nil if the text is malformed. Then the receiver
  /// must begin a new trace.
  package init?(traceparent text: String) {
    let bytes = Array(text.utf8.prefix(Self.traceparentByteCount + 1))
    let dash = UInt8(ascii: "-")
    guard bytes.count >= Self.traceparentByteCount, bytes[2] == dash, bytes[35] == dash, bytes[52] == dash,
      let version = Self.hexNumber(bytes[0..<2]), version != 0xff,
      let high = Self.hexNumber(bytes[3..<19]), let low = Self.hexNumber(bytes[19..<35]), high != 0 || low != 0,
      let span = Self.hexNumber(bytes[36..<52]), span != 0, let flags = Self.hexNumber(bytes[53..<55]),
      // Later versions may append fields.
      bytes.count == Self.traceparentByteCount || version > 0 && bytes[55] == dash
    else { return nil }
    self.init(traceID: TraceID(high: high, low: low), spanID: span, isSampled: flags & 1 == 1)
  }

  private static let traceparentByteCount = 55

  package var traceparent: String { "00-\(self.traceID)-\(Hex.text(of: self.spanID))-\(self.isSampled ? "01" : "00")" }

  private static func hexNumber(_ digits: ArraySlice<UInt8>) -> UInt64? {
    var number: UInt64 = 0
    for digit in digits {
      switch digit {
      case UInt8(ascii: "0")...UInt8(ascii: "9"): number = number << 4 | UInt64(digit - UInt8(ascii: "0"))
      // Capital letters are not allowed.
      case UInt8(ascii: "a")...UInt8(ascii: "f"): number = number << 4 | UInt64(digit - UInt8(ascii: "a") + 10)
      default: return nil
      }
    }
    return number
  }
}

extension TraceContext.TraceID: CustomStringConvertible {
  package var description: String { Hex.text(of: self.high) + Hex.text(of: self.low) }
}
