// SPDX-License-Identifier: Apache-2.0

internal import JSONSyntax
internal import Support
internal import Trust

/// A JSON file with settings: `node.json`, or the file of `--config`.
struct SettingsFile {
  /// The values except null, by names such as `log.level`.
  private(set) var values: [String: JSONValue] = [:]
  private let path: String
  /// The names of the values that do not belong to the state.
  private var settingNames: [String] = []

  /// Longer names are cut. No setting has one.
  private static let nameByteCountMax: Int = 100

  var unknownSettings: [UnknownSetting] { UnknownSetting.find(among: self.settingNames.sorted(), in: self.path) }

  /// - Parameter hasState: whether the file also holds a ``StoredNodeState``.
  init(_ path: String, hasState: Bool) throws(NodeError) {
    self.path = path
    let bytes = SavedText.normalized(try OwnerOnlyFiles.read(path))
    let root: JSONValue
    do { root = try JSONParser.parse(bytes, allowsLastComma: true) } catch {
      throw .malformed(path, why: error.description)
    }
    guard let members = root.membersByName else { throw .malformed(path, why: "it is not a JSON object of settings") }
    for (key, value) in members {
      try self.add(value, as: key, isState: hasState && StoredNodeState.hasNoSettings(below: key))
    }
  }

  private mutating func add(_ value: JSONValue, as name: String, isState: Bool) throws(NodeError) {
    let name = String(utf8: name.utf8.prefix(Self.nameByteCountMax))
    if let members = value.membersByName {
      for (key, value) in members { try self.add(value, as: "\(name).\(key)", isState: isState) }
    } else if !value.isNull {
      // A list holds only texts or only numbers.
      let items = value.elements ?? [value]
      let areTexts = items.first?.text != nil
      if let index = items.firstIndex(where: {
        areTexts ? $0.text == nil : SettingValue.json($0).real?.isFinite != true
      }) {
        let field = value.elements == nil ? name : "\(name).\(index)"
        throw .malformed(self.path, why: "\"\(field)\" has an invalid value")
      }
      // As in `{"log": {"level": …}, "log.level": …}`.
      guard self.values.updateValue(value, forKey: name) == nil else {
        throw .malformed(self.path, why: JSONFault.repetition(of: name))
      }
      if !isState { self.settingNames.append(name) }
    }
  }
}
