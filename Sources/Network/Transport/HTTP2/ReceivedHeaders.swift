// SPDX-License-Identifier: Apache-2.0

internal import CNghttp2
internal import FoundationEssentials
internal import GRPCCore
internal import Support

/// The header fields or trailers that were received for a call, parsed for the transport.
struct ReceivedHeaders {
  /// The size as HTTP/2 counts it for `SETTINGS_MAX_HEADER_LIST_SIZE`, including fields that were dropped.
  private(set) var byteCount = 0
  private(set) var path = ""
  private(set) var isPost = false
  private(set) var isGRPC = false
  /// The HTTP status of an answer.
  private(set) var httpStatus = 0
  /// The compression of messages; nil for none.
  private(set) var encoding: String?
  private(set) var timeout: Duration?
  /// Whether only the leader of the cluster should perform the call; see ``LeaderOnlyHeader``. Not part of the
  /// metadata, because our clients send it with each call.
  private(set) var requiresLeader = false
  private(set) var grpcStatus: Int?
  private(set) var statusMessage = ""
  /// Fields that have no meaning for the transport.
  private(set) var metadata = Metadata()
  /// Nil for the usual `application/grpc`.
  private(set) var contentType: String?
  /// Nil unless the call is for an exposed server.
  private(set) var proxyTarget: ProxyTarget?
  /// The fields that ``addUnparsed(_:_:at:isAnswer:byteCountMax:)`` has kept.
  private(set) var unparsed: OutgoingHeaders = OutgoingHeaders()

  /// The size that HTTP/2 counts for each field in addition to its name and value (RFC 9113, 6.5.2).
  static let fieldOverheadByteCount = 32

  /// - Parameter byteCountMax: the limit for all fields together. Fields beyond it are counted, but dropped.
  mutating func add(
    _ name: UnsafeBufferPointer<UInt8>, _ value: UnsafeBufferPointer<UInt8>, byteCountMax: Int
  ) {
    self.byteCount += name.count + value.count + Self.fieldOverheadByteCount
    guard self.byteCount <= byteCountMax else { return }
    guard let first = name.first else { return }
    if first == UInt8(ascii: ":") { return self.addPseudoHeader(name, value) }
    // Most calls have only these fields. Comparing the length first finds them quickly.
    switch name.count {
    case 2 where name.equals("te"): return
    case 11 where name.equals("grpc-status"):
      self.grpcStatus = Int(value.text)
      return
    case 12 where name.equals("content-type"):
      self.isGRPC = value.starts(with: "application/grpc")
      if !value.equals("application/grpc") { self.contentType = value.text }
      return
    case 12 where name.equals("grpc-timeout"):
      self.timeout = GRPCTimeout.duration(value)
      return
    case 12 where name.equals("grpc-message"):
      self.statusMessage = StatusMessage.decoded(value)
      return
    case 13 where name.equals("grpc-encoding"):
      self.encoding = value.equals("identity") ? nil : value.text
      return
    case 16 where name.equals("blocktree-leader"):
      self.requiresLeader = value.equals("only")
      return
    case 15 where name.equals("blocktree-scope"):
      self.proxyTarget = (self.proxyTarget ?? ProxyTarget()).adding(scope: value.text)
      return
    case 17 where name.equals("blocktree-service"):
      self.proxyTarget = (self.proxyTarget ?? ProxyTarget()).adding(service: value.text)
      return
    default: break
    }
    let key = name.text
    if key.hasSuffix("-bin"), let bytes = Self.bytes(base64: value) {
      self.metadata.addBinary(bytes, forKey: key)
    } else {
      self.metadata.addString(value.text, forKey: key)
    }
  }

  /// Keeps a field to pass it on, unless this hop drops or replaces it.
  mutating func addUnparsed(
    _ name: UnsafeBufferPointer<UInt8>, _ value: UnsafeBufferPointer<UInt8>, at hop: ProxyHop, isAnswer: Bool,
    byteCountMax: Int
  ) {
    self.byteCount += name.count + value.count + Self.fieldOverheadByteCount
    guard self.byteCount <= byteCountMax else { return }
    if isAnswer {
      self.addAnswerField(name, value, isFromProcess: hop == .entrance)
    } else if name.equals("grpc-timeout") {
      self.timeout = GRPCTimeout.duration(value)
    } else if hop == .entrance {
      self.addUncheckedRequestField(name, value)
    } else {
      self.unparsed.add(name, value)
    }
  }

  /// Drops the fields with which a server's answer could pose as that of a process.
  private mutating func addAnswerField(
    _ name: UnsafeBufferPointer<UInt8>, _ value: UnsafeBufferPointer<UInt8>, isFromProcess: Bool
  ) {
    if name.starts(with: "blocktree-") { return }
    if name.equals("grpc-status-details-bin") {
      guard let details = Self.bytes(base64: value) else { return }
      if ProxyHeaders.mayHaveOurReason(details) {
        guard isFromProcess else { return }
        self.metadata.addBinary(details, forKey: name.text)
      }
    }
    if name.equals(":status") { self.httpStatus = Int(value.text) ?? 0 }
    if name.equals("grpc-status") { self.grpcStatus = Int(value.text) }
    if isFromProcess, name.equals("grpc-message") { self.statusMessage = StatusMessage.decoded(value) }
    self.unparsed.add(name, value)
  }

  /// Fields that are about one connection or stream, not about the call.
  private static let connectionFieldNames: [StaticString] = [
    "te", "host", "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade", "content-length",
  ]

  /// Drops our own fields, and those for which a process might close the connection that local clients share.
  private mutating func addUncheckedRequestField(
    _ name: UnsafeBufferPointer<UInt8>, _ value: UnsafeBufferPointer<UInt8>
  ) {
    if name.equals(":method") { self.isPost = value.equals("POST") }
    if name.equals(":path"), nghttp2_check_path(value.baseAddress, value.count) != 0 { self.path = value.text }
    guard !name.starts(with: ":"), !name.starts(with: "blocktree-"),
      !Self.connectionFieldNames.contains(where: { name.equals($0) }),
      nghttp2_check_header_name(name.baseAddress, name.count) != 0,
      nghttp2_check_header_value(value.baseAddress, value.count) != 0
    else { return }
    self.unparsed.add(name, value)
  }

  private mutating func addPseudoHeader(_ name: UnsafeBufferPointer<UInt8>, _ value: UnsafeBufferPointer<UInt8>) {
    if name.equals(":path") {
      self.path = value.text
    } else if name.equals(":method") {
      self.isPost = value.equals("POST")
    } else if name.equals(":status") {
      self.httpStatus = Int(value.text) ?? 0
    }
  }

  /// Decodes base64. In gRPC, the padding may be missing.
  static func bytes(base64 value: some Collection<UInt8>) -> [UInt8]? {
    var text = Data(value)
    text.append(contentsOf: repeatElement(UInt8(ascii: "="), count: (4 - text.count % 4) % 4))
    return Data(base64Encoded: text).map { Array($0) }
  }
}

extension UnsafeBufferPointer<UInt8> {
  fileprivate var text: String { String(decoding: self, as: UTF8.self) }

  fileprivate func equals(_ text: StaticString) -> Bool {
    self.count == text.utf8CodeUnitCount && self.starts(with: text)
  }

  fileprivate func starts(with text: StaticString) -> Bool {
    guard self.count >= text.utf8CodeUnitCount else { return false }
    for index in 0..<text.utf8CodeUnitCount where self[index] != text.utf8Start[index] { return false }
    return true
  }
}

/// The value of `grpc-timeout`: at most eight digits and a unit.
enum GRPCTimeout {
  /// Rounds up, so that the receiver's deadline does not come first.
  static func text(_ duration: Duration) -> String {
    let (seconds, attoseconds) = max(duration, .zero).components
    if seconds < 99_999 { return "\(seconds * 1_000 + attoseconds / 1_000_000_000_000_000 + 1)m" }
    return seconds < 99_999_999 ? "\(seconds + 1)S" : "\(min(seconds / 3_600 + 1, 99_999_999))H"
  }

  static func duration(_ value: some Collection<UInt8>) -> Duration? {
    guard (2...9).contains(value.count), let unit = value.suffix(1).first else { return nil }
    var number: Int64 = 0
    for digit in value.dropLast() {
      guard (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(digit) else { return nil }
      number = number * 10 + Int64(digit - UInt8(ascii: "0"))
    }
    switch unit {
    case UInt8(ascii: "H"): return .seconds(number * 3600)
    case UInt8(ascii: "M"): return .seconds(number * 60)
    case UInt8(ascii: "S"): return .seconds(number)
    case UInt8(ascii: "m"): return .milliseconds(number)
    case UInt8(ascii: "u"): return .microseconds(number)
    case UInt8(ascii: "n"): return .nanoseconds(number)
    default: return nil
    }
  }
}

/// The value of `grpc-message`: printable ASCII is kept, everything else is percent-encoded.
enum StatusMessage {
  static func encoded(_ text: String) -> String {
    text.utf8.allSatisfy(self.isPlain) ? text : percentEncoded(text.utf8, except: self.isPlain)
  }

  private static func isPlain(_ byte: UInt8) -> Bool { (0x20...0x7E).contains(byte) && byte != UInt8(ascii: "%") }

  /// Decodes percent escapes. Keeps a percent sign that is not followed by two hexadecimal digits.
  static func decoded(_ value: some Collection<UInt8>) -> String {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(value.count)
    var rest = value[...]
    while let byte = rest.popFirst() {
      let digits = rest.prefix(2).compactMap { Character(UnicodeScalar($0)).hexDigitValue }
      if byte == UInt8(ascii: "%"), digits.count == 2 {
        bytes.append(UInt8(digits[0] << 4 | digits[1]))
        rest = rest.dropFirst(2)
      } else {
        bytes.append(byte)
      }
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
