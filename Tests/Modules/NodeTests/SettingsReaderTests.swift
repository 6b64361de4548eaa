// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@testable import Node

@Suite("The spellings and sources of settings")
struct SettingsReaderTests {
  private func reader(
    _ texts: String..., encoding: String.Encoding = .utf8, flags: [String: String] = [:],
    environment: [String: String] = [:]
  ) throws -> SettingsReader {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let path = "\(scratch.path)/settings.json"
    let files = try texts.map { (text: String) -> SettingsFile in
      try text.data(using: encoding)?.write(to: URL(filePath: path))
      return try SettingsFile(path, hasState: false)
    }
    return SettingsReader(flags: flags, environment: environment, files: files)
  }

  @Test("In a file, booleans and numbers stand for each other, and text for neither")
  func fileValues() throws {
    let cases: [(String, Int?, Double?, Bool?, String?, [String]?)] = [
      ("true", 1, 1, true, nil, nil), ("false", 0, 0, false, nil, nil), ("-0", 0, 0, false, nil, nil),
      ("2.0e1", 20, 20, true, nil, nil), ("0.5", nil, 0.5, true, nil, nil), (#""1""#, nil, nil, nil, "1", nil),
      ("[]", nil, nil, nil, nil, []), (#"["a ",]"#, nil, nil, nil, nil, ["a "]), ("[1, true]", nil, nil, nil, nil, nil),
    ]
    for (json, integer, real, flag, text, texts) in cases {
      let value = try #require(try self.reader(#"{"threads": \#(json)}"#)["threads"])
      #expect((value.integer, value.real, value.flag, value.text, value.texts) == (integer, real, flag, text, texts))
    }
    for json in ["[null]", "[[]]", "[{}]", #"[1, "a"]"#, "1e999"] {
      #expect(throws: NodeError.self) { try self.reader(#"{"unknown": \#(json)}"#) }
    }
  }

  @Test("A variable is read as the type of its setting")
  func variables() {
    let cases: [(String, Int?, Double?, Bool?)] = [
      ("1", 1, 1, true), ("0", 0, 0, false), ("+02", 2, 2, nil), ("2.0", nil, 2, nil), (".5", nil, 0.5, nil),
      ("YES", nil, nil, true), ("no", nil, nil, false), ("True", nil, nil, true), ("false", nil, nil, false),
      ("on", nil, nil, nil), (" 1", nil, nil, nil), ("", nil, nil, nil),
    ]
    for (text, integer, real, flag) in cases {
      let value = SettingValue.plain(text)
      #expect((value.integer, value.real, value.flag) == (integer, real, flag), "\(text)")
    }
    #expect(SettingValue.plain(" a b ,,\tc\n").texts == ["a b", "", "c"])
    #expect(SettingValue.plain("").texts == [""])
    #expect(UnknownSetting.variable("cluster.heartbeatMilliseconds") == "BLOCKTREE_CLUSTER_HEARTBEAT_MILLISECONDS")
  }

  @Test("A setting that is given twice is refused, in any spelling")
  func repeated() async {
    for json in [#"{"log.level": "a", "log.level": null}"#, #"{"log": {"level": "a"}, "log.level": "b"}"#] {
      await expectError(#""log.level" is given twice"#) { _ = try self.reader(json) }
    }
  }

  @Test("Names can be nested or dotted, and null is absent")
  func names() throws {
    let cases: [String: String] = [
      #"{"log.level": "a",}"#: "a", #"{"log": {"level": "a"}, "log.format": "b"}"#: "a",
      #"{"log.level": "a", "log": {"level": null}}"#: "a",
      #"{"log.level": null}"#: "next", #"{"log": {"level": {"a": 1}, "Level": "a"}}"#: "next",
    ]
    for (json, level) in cases {
      #expect(try self.reader(json, #"{"log.level": "next"}"#).text("log.level") == level, "\(json)")
    }
  }

  @Test("The first source counts, even if its value is malformed")
  func sources() throws {
    let (file, environment) = (#"{"threads": 3}"#, ["BLOCKTREE_THREADS": ""])
    #expect(try self.reader(file, flags: ["threads": "1"], environment: environment).number("threads", in: 1...9) == 1)
    #expect(throws: NodeError.self) { try self.reader(file, environment: environment).number("threads", in: 1...9) }
  }

  @Test("Files may be in each encoding of Unicode that their byte order mark names")
  func encodings() throws {
    let text = #"{"listen": "é𝄞\ud834\udd1e"}"#
    for encoding: String.Encoding in [.utf8, .utf16LittleEndian, .utf16BigEndian, .utf32LittleEndian, .utf32BigEndian] {
      #expect(try self.reader("\u{feff}" + text, encoding: encoding).text("listen") == "é𝄞𝄞")
      guard encoding != .utf8 else { continue }
      let error = #expect(throws: NodeError.self) { _ = try self.reader(text, encoding: encoding) }
      #expect(error.map { "\($0)" }?.contains("save the text as UTF-8") == true)
    }
  }
}
