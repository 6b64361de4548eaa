// SPDX-License-Identifier: Apache-2.0

import Trees
import BlocktreeSchema
import JSONSyntax
import TestSupport
import Testing

@testable import btrpc

@Suite("Requests in JSON")
struct JSONRequestTests {
  private typealias Write = JSONRequest<Blocktree_V1_WriteRequest>

  @Test("An error names the field or the position")
  func errors() throws {
    let cases = [
      #"{"data": "",}"#: "line 1, column 12: remove the comma",
      #"{"data": "", "header": {"path": 5}}"#: #""header.path" must be text"#,
      #"{"header": {"pat": "/"}, "data": 1}"#: #"has no field "header.pat""#,
      #"{"header": {"write_mode": "NEW"}}"#: #""header.write_mode" is not a value of its enum"#,
      #"{"header": [1]}"#: #""header" has an invalid value"#, "[1]": "is an object", "{\0}\0": "not UTF-8",
    ]
    for (text, words) in cases {
      let error = #expect(throws: CommandFailure.self) { try Write.decode(text) }
      #expect(error?.message.contains(words) == true, "\(text): \(error as Any)")
    }
    #expect(try Write.decode("\u{feff}" + #"{"header": {"path": "/f"}}"#).header.path == "/f")
  }

  @Test("The refused value is found at any depth, from well-formed beginnings")
  func search() {
    var random = SeededRandom()
    for _ in 0..<100 {
      var (text, path) = ("7", [String]())
      for _ in 0..<Int.random(in: 0...6, using: &random) {
        let isObject = random.bool()
        text = isObject ? #"{"a": "]\"", "b": \#(text), "c": 7}"# : "[{}, [null],\(text) ]"
        path.insert(isObject ? "b" : "2", at: 0)
      }
      let field = JSONFault.refusedField(in: Array(text.utf8)) {
        JSONFault(in: $0, allowsLastComma: false) == nil && !$0.contains(UInt8(ascii: "7"))
      }
      #expect(field == path.joined(separator: "."))
      _ = JSONFault.refusedField(in: text.utf8.filter { _ in random.bool() }) { _ in random.bool() }
    }
  }
}
