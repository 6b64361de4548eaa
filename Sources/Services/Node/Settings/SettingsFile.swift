// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Configuration
internal import FoundationEssentials
internal import Support
internal import SystemPackage

/// A JSON file with settings: `node.json`, or the file of `--config`.
struct SettingsFile {
  let provider: FileProvider<JSONSnapshot>
  let unknownSettings: [UnknownSetting]

  /// Longer names are cut in messages.
  private static let nameByteCountMax: Int = 100

  /// - Parameter hasState: whether the file also holds a ``StoredNodeState``.
  init(_ path: String, hasState: Bool) async throws(NodeError) {
    // The provider would read a file of any size, and does not list its names.
    let bytes = try OwnerOnlyFiles.read(path)
    let members = (try? JSONDecoder().decode([String: JSONValue].self, from: Data(bytes))) ?? [:]
    let names = Self.names(in: members.filter { !hasState || !StoredNodeState.hasNoSettings(below: $0.key) })
    self.unknownSettings = UnknownSetting.find(among: names.sorted(), in: path)
    do { self.provider = try await FileProvider<JSONSnapshot>(filePath: FilePath(path)) } catch {
      throw .malformed(path, why: JSONFault(in: bytes)?.description ?? Self.refusedValue(in: bytes))
    }
  }

  private static func names(in members: [String: JSONValue], prefix: String = "") -> [String] {
    members.flatMap { (key: String, value: JSONValue) -> [String] in
      let name = String(decoding: (prefix + key).utf8.prefix(self.nameByteCountMax), as: UTF8.self)
      guard case .object(let inner) = value else { return value == .null ? [] : [name] }
      return self.names(in: inner, prefix: name + ".")
    }
  }

  private static func refusedValue(in bytes: [UInt8]) -> String {
    let field = JSONFault.refusedField(in: bytes) {
      (try? JSONSnapshot(data: $0.span.bytes, providerName: "", parsingOptions: .default)) != nil
    }
    return field.isEmpty ? "it is not a JSON object of settings" : "\"\(field)\" has an invalid value"
  }
}
