// SPDX-License-Identifier: Apache-2.0

import Foundation
import JSONSyntax
import TestSupport
import Testing

@Suite("Errors in hand-edited JSON")
struct JSONFaultTests {
  @Test("An error is reported with its line and column")
  func places() {
    let cases: [(text: String, fault: String?)] = [
      (
        #"{"listen": "127.0.0.1:7777", "threads": 2, "log": {"level": "debug"}, "a": [1, -2.5e3, true, null, "\u00e9"]}"#,
        nil
      ),
      ("{\n  \"listen\": \"a:1\"\n  \"threads\": 2\n}", "line 3, column 3: a comma or } belongs here"),
      ("{\n  \"threads\": [1, 2,],\n}", nil),
      ("{'threads': 2}", "line 1, column 2: a name in double quotes belongs here"),
      ("{\"listen\": a:1}", "line 1, column 12: a value belongs here; text must be in double quotes"),
      ("{\"log\": {\"level\": \"info\"}", "line 1, column 26: the text ends too soon: a comma or } belongs here"),
      ("{\"é\" 1}", "line 1, column 6: a colon belongs here"),
      ("{\"a\": 01}", "line 1, column 8: a comma or } belongs here"),
      ("{\"a\": \"b\n\"}", "line 1, column 9: a double quote at the end of the text belongs here"),
      ("{\"a\": \"\\d\"}", "line 1, column 9: a backslash is written as \\\\"),
      ("\u{feff}[\"\\ud800\"]", "line 1, column 9: a surrogate pair is incomplete"),
      (#"{"a": {"b": 1}, "c": {"b": 1, "\u0062": 2}}"#, #"line 1, column 31: "b" is given twice; remove one"#),
      ("[1, 2] 3", "line 1, column 8: unexpected text after the end"),
      ("", "line 1, column 1: the text ends too soon: a value belongs here; text must be in double quotes"),
    ]
    for (text, fault) in cases { #expect(JSONFault(in: Array(text.utf8))?.description == fault, "\(text)") }
    #expect(JSONFault(in: [0x22, 0xe9, 0x22])?.problem == "this is not UTF-8; save the text as UTF-8")
  }

  @Test("An error is found exactly if Foundation cannot read the text")
  func agreement() throws {
    let sample = Array(#"{"a": [1, 2.5, -3e2, "x\n\u0041"], "b": {"c": null, "d": [true, false, []], "e": {}}}"#.utf8)
    let letters = Array(#"{}[]",:0123456789-+.eE\ntrufalsx "#.utf8)
    var random = SeededRandom()
    var counts = [0, 0]
    for _ in 0..<5_000 {
      var text = sample
      for _ in 0..<Int.random(in: 0...2, using: &random) {
        let index = Int.random(in: 0..<text.count, using: &random)
        if Bool.random(using: &random) {
          text.remove(at: index)
        } else {
          text[index] = letters[Int.random(in: 0..<letters.count, using: &random)]
        }
      }
      if JSONFault(in: text)?.problem.contains("given twice") == true { continue }
      // Decoders ignore fields that they do not know.
      let isRead = (try? JSONSerialization.jsonObject(with: Data(text))) != nil
      counts[isRead ? 1 : 0] += 1
      #expect((JSONFault(in: text) == nil) == isRead, "\(String(decoding: text, as: UTF8.self))")
      guard isRead else { continue }
      let value = try JSONParser.parse(text, allowsLastComma: true)
      #expect(try JSONParser.parse(Array(JSONEncoder().encode(value))) == value)
    }
    #expect(counts.allSatisfy { $0 > 100 })
  }

  @Test("Excessive nesting is an error")
  func depth() {
    let depth = JSONFault.depthMax
    func nested(_ depth: Int) -> [UInt8] {
      Array((String(repeating: "[", count: depth) + "1" + String(repeating: "]", count: depth)).utf8)
    }
    #expect(JSONFault(in: nested(depth)) == nil)
    #expect(JSONFault(in: nested(depth + 1))?.problem == "this is nested more than 512 levels deep")
    #expect(JSONFault(in: Array(repeating: UInt8(ascii: "["), count: 1 << 20)) != nil)
  }
}
