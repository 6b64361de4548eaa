// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import Transport

@Suite("Header fields of calls")
struct ReceivedHeadersTests {
  @Test(
    "Timeouts have up to eight digits and a unit; other values are ignored",
    arguments: [
      ("1S", .seconds(1)), ("2M", .seconds(120)), ("3H", .seconds(10_800)), ("4m", .milliseconds(4)),
      ("5u", .microseconds(5)), ("6n", .nanoseconds(6)), ("99999999H", .seconds(359_999_996_400)), ("", nil),
      ("S", nil), ("1", nil), ("1s", nil), ("-1S", nil), ("1 S", nil), ("123456789S", nil),
    ] as [(String, Duration?)])
  func timeouts(_ text: String, _ duration: Duration?) {
    #expect(GRPCTimeout.duration(Array(text.utf8)) == duration)
  }

  /// Adds a field to new headers.
  private static func headers(_ name: [UInt8], _ value: [UInt8]) -> ReceivedHeaders {
    var headers = ReceivedHeaders()
    name.withUnsafeBufferPointer { name in
      value.withUnsafeBufferPointer { headers.add(name, $0, byteCountMax: 10_000) }
    }
    return headers
  }

  @Test("Any value of a known field is read without harm, the empty one, too")
  func anyValue() {
    var random = SeededRandom(seed: 1)
    let names = [
      ":path", ":status", ":method", ":authority", "te", "grpc-timeout", "grpc-encoding", "grpc-status", "grpc-message",
      "content-type", "grpc-accept-encoding", "user-agent", "key-bin", "key",
    ]
    for name in names {
      for count in 0..<200 {
        let value = (0..<count % 12).map { _ in
          random.bool()
            ? UInt8.random(in: 0...255, using: &random) : "%019HMSmun=".utf8.randomElement(using: &random) ?? 0
        }
        #expect(Self.headers(Array(name.utf8), value).byteCount >= name.utf8.count + value.count)
      }
    }
  }
}
