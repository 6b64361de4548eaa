// SPDX-License-Identifier: Apache-2.0

import Linearizability

/// All files below a directory as one object. Its history is linearizable if the transactions are strictly
/// serializable. No file ever has the same content twice, so a content stands for its token. No two files have the same
/// name.
struct SnapshotModel: Model {
  /// Contents by their paths.
  typealias Files = [String: String]

  enum Check: Hashable, Sendable {
    /// A nil content means that the file is absent.
    case file(String, String?)
    case directory(Files)
    case lock(UInt64)
  }

  enum Input: Hashable, Sendable {
    case read
    /// A nil content removes the file.
    case transact([Check], writes: [String: String?])
    case append(String, String)
    case renameDirectory(String, to: String)
  }

  enum Output: Hashable, Sendable {
    case files(Files)
    case done, refused
  }

  let initialState: Files

  func step(_ state: Files, _ input: Input, _ output: Output?) -> Files? {
    var next: Files = state
    let isPossible: Bool
    switch input {
    case .read: return output == nil || output == .files(state) ? state : nil
    case .transact(let checks, let writes):
      let results: [Bool?] = checks.map { Self.holds($0, in: state) }
      if output == .refused, results.contains(nil) { return state }
      isPossible = !results.contains(false)
      for (path, content) in writes { next[path] = content }
    case .append(let path, let text):
      if output == .refused { return state[path] == nil ? state : nil }
      // As in Linux, a write reaches the file that it has found, even if the directory was renamed since.
      let name: Substring? = path.split(separator: "/").last
      let file: String? = state.keys.first { $0.split(separator: "/").last == name }
      isPossible = file != nil
      if let file { next[file]? += text }
    case .renameDirectory(let name, let newName):
      let paths: [String] = state.keys.filter { $0.hasPrefix("\(name)/") }
      isPossible = !paths.isEmpty
      for path in paths { next[newName + String(path.dropFirst(name.count))] = next.removeValue(forKey: path) }
    }
    guard isPossible else { return output == .done ? nil : state }
    return output == .refused ? nil : next
  }

  /// Nil if the files do not tell. A directory gets a new token even if its former files return.
  private static func holds(_ check: Check, in state: Files) -> Bool? {
    switch check {
    case .file(let path, let content): state[path] == content
    case .directory(let files): state == files ? nil : false
    case .lock: nil
    }
  }

  func describe(_ input: Input, _ output: Output?) -> String {
    let text: String
    switch input {
    case .read: text = "read"
    case .transact(let checks, let writes):
      let conditions: [String] = checks.map { self.describe($0) }
      text = "if \(conditions) write \(self.describe(writes.mapValues { $0 ?? "absent" }))"
    case .append(let path, let added): text = "append \(added) to \(path)"
    case .renameDirectory(let name, let newName): text = "rename \(name) to \(newName)"
    }
    if case .files(let files) = output { return "\(text) → \(self.describe(files))" }
    return "\(text) → \(output.map { "\($0)" } ?? "?")"
  }

  private func describe(_ check: Check) -> String {
    switch check {
    case .file(let path, let content): "\(path): \(content ?? "absent")"
    case .directory(let files): self.describe(files)
    case .lock(let token): "lock \(token)"
    }
  }

  func describe(_ state: Files) -> String {
    "{\(state.map { "\($0.key): \($0.value)" }.sorted().joined(separator: ", "))}"
  }
}
