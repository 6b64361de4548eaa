// SPDX-License-Identifier: Apache-2.0

import JSONSyntax
import TestSupport
import Testing

@Suite("Streams of JSON values")
struct JSONSplitterTests {
  private static func split(_ pieces: [[UInt8]]) -> [String] {
    var (splitter, buffer, values) = (JSONSplitter(), [UInt8](), [String]())
    for piece in pieces {
      buffer += piece
      while let end = splitter.end(ofValueIn: buffer) {
        values.append(String(decoding: buffer[..<end].filter { $0 > 32 }, as: UTF8.self))
        buffer.removeFirst(end)
      }
    }
    return values.filter { !$0.isEmpty }
  }

  @Test("Values are found in any layout, wherever the input is cut")
  func layouts() {
    var random = SeededRandom()
    let tokens = [["{", "}"], ["{", #""a}\"{""#, ":", "[", "{", "}", ",", #""\\""#, "]", "}"], ["[", "1", "]"]]
    for _ in 0..<200 {
      let values = (0..<5).map { _ in tokens[Int.random(in: 0..<3, using: &random)] }
      let text = values.joined().map { $0 + ["", " ", "\n", "\r\n  "][Int.random(in: 0..<4, using: &random)] }.joined()
      var pieces: [[UInt8]] = [[]]
      for byte in text.utf8 {
        if random.bool() { pieces.append([byte]) } else { pieces[pieces.count - 1].append(byte) }
      }
      #expect(Self.split(pieces) == values.map { $0.joined() })
    }
  }

  @Test("A scalar or an unclosed string ends with its line")
  func lines() { #expect(Self.split([Array("7\n{\"a\n{}".utf8)]) == ["7", "{\"a", "{}"]) }
}
