// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Reads each setting from the first source that has it. An absent setting is nil, and a malformed one is an error.
struct SettingsReader {
  let flags: NodeConfiguration.Flags
  let environment: [String: String]
  let files: [SettingsFile]

  subscript(name: String) -> SettingValue? {
    assert(UnknownSetting.knownNames.contains(name))
    if let text = self.flags[name] ?? self.environment[UnknownSetting.variable(name)] { return .plain(text) }
    return self.files.compactMap { $0.values[name] }.first.map(SettingValue.json)
  }

  func read<Value>(_ name: String, expected: String, _ convert: (SettingValue) -> Value?) throws(NodeError) -> Value? {
    guard let setting = self[name] else { return nil }
    guard let value = convert(setting) else { throw .setting(name, expected: expected) }
    return value
  }

  func text(_ name: String) throws(NodeError) -> String? { try self.read(name, expected: "text") { $0.text } }

  func flag(_ name: String) throws(NodeError) -> Bool? { try self.read(name, expected: "true or false") { $0.flag } }

  func number(_ name: String, in range: ClosedRange<Int>) throws(NodeError) -> Int? {
    let isSize = name.hasSuffix("Bytes")
    let number = try self.read(name, expected: isSize ? ByteSize.form : "a number") { (value: SettingValue) -> Int? in
      guard isSize, let text = value.text, let size = ByteSize.parse(text) else { return value.integer }
      return Int(clamping: size)
    }
    if let number, !range.contains(number) {
      throw .setting(name, expected: "from \(range.lowerBound) to \(range.upperBound)")
    }
    return number
  }
}
