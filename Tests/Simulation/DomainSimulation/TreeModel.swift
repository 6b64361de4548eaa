// SPDX-License-Identifier: Apache-2.0

import Linearizability

/// The sequential behaviour of a few directories with files.
struct TreeModel: Model {
  struct State: Hashable, Sendable {
    /// The file of each name. A file is identified by its first value, because each value is written only once.
    fileprivate(set) var files: [FilePath: UInt64] = [:]
    fileprivate(set) var contents: [UInt64: [UInt64]] = [:]

    subscript(path: FilePath) -> [UInt64]? { self.files[path].flatMap { self.contents[$0] } }

    fileprivate mutating func setFile(_ path: FilePath, _ file: UInt64?) {
      guard let former = self.files[path], former != file else { return self.files[path] = file }
      self.files[path] = file
      // Without a name, a file is gone.
      if !self.files.values.contains(former) { self.contents[former] = nil }
    }

    fileprivate mutating func makeFile(_ path: FilePath, _ value: UInt64) {
      self.setFile(path, value)
      self.contents[value] = [value]
    }
  }

  struct FilePath: Hashable, Sendable, Comparable, CustomStringConvertible {
    var directory: String
    var name: String

    var description: String { "\(self.directory)/\(self.name)" }
    static func < (left: Self, right: Self) -> Bool {
      (left.directory, left.name) < (right.directory, right.name)
    }
  }

  enum Input: Hashable, Sendable {
    case read(FilePath)
    case list(String)
    /// Reads all files that can be renamed into this directory and out of it, as of one moment.
    case readAll(String)
    /// Creates a file, which must not exist.
    case create(FilePath, UInt64)
    /// Puts a new file in the place of another, or creates it.
    case write(FilePath, UInt64)
    case append(FilePath, UInt64)
    case remove(FilePath, toTrash: Bool)
    case rename(FilePath, FilePath, replaces: Bool)
    case exchange(FilePath, FilePath)
    /// Gives the first file a second name.
    case link(FilePath, FilePath)
  }

  enum Output: Hashable, Sendable {
    case done
    case values([UInt64])
    case names(Set<String>)
    case contents([FilePath: [UInt64]])
    case missing
    case exists
  }

  var initialState: State { State() }

  func step(_ state: State, _ input: Input, _ output: Output?) -> State? {
    var next = state
    let truth: Output
    switch input {
    case .read(let file): truth = state[file].map { .values($0) } ?? .missing
    case .list(let directory):
      truth = .names(Set(state.files.keys.lazy.filter { $0.directory == directory }.map(\.name)))
    case .readAll: truth = .contents(state.files.compactMapValues { state.contents[$0] })
    case .create(let file, let value):
      truth = state.files[file] == nil ? .done : .exists
      if truth == .done { next.makeFile(file, value) }
    case .write(let file, let value):
      truth = .done
      next.makeFile(file, value)
    case .append(let path, let value):
      truth = .done
      if let file = state.files[path] { next.contents[file]?.append(value) } else { next.makeFile(path, value) }
    case .remove(let file, _):
      truth = state.files[file] == nil ? .missing : .done
      next.setFile(file, nil)
    case .rename(let path, let other, let replaces):
      truth = state.files[path] == nil ? .missing : !replaces && state.files[other] != nil ? .exists : .done
      // POSIX: nothing happens if both names belong to the same file.
      if truth == .done, let file = state.files[path], file != state.files[other] {
        next.setFile(other, file)
        next.setFile(path, nil)
      }
    case .exchange(let path, let other):
      if let file = state.files[path], let second = state.files[other] {
        truth = .done
        (next.files[path], next.files[other]) = (second, file)
      } else {
        truth = .missing
      }
    case .link(let path, let other):
      // If both errors apply, accept either one.
      if state.files[other] != nil, output != .missing || state.files[path] != nil {
        truth = .exists
      } else {
        truth = state.files[path] == nil ? .missing : .done
      }
      if truth == .done { next.setFile(other, state.files[path]) }
    }
    return output == nil || output == truth ? next : nil
  }

  func describe(_ input: Input, _ output: Output?) -> String {
    "\(self.describe(input)) → \(output.map(self.describe) ?? "?")"
  }

  func describe(_ input: Input) -> String {
    switch input {
    case .read(let file): "read \(file)"
    case .list(let directory): "list \(directory)"
    case .readAll(let directory): "read all files of \(directory)"
    case .create(let file, let value): "create \(file) with \(value)"
    case .write(let file, let value): "write \(value) to \(file)"
    case .append(let file, let value): "append \(value) to \(file)"
    case .remove(let file, let toTrash): "\(toTrash ? "discard" : "remove") \(file)"
    case .rename(let file, let other, let replaces): "rename \(file) to \(other)\(replaces ? "" : ", if that is free")"
    case .exchange(let file, let other): "exchange \(file) with \(other)"
    case .link(let file, let other): "link \(file) to \(other)"
    }
  }

  func describe(_ output: Output) -> String {
    switch output {
    case .done: "done"
    case .values(let values): "\(values)"
    case .names(let names): "{\(names.sorted().joined(separator: ", "))}"
    case .contents(let contents): self.describe(contents)
    case .missing: "not found"
    case .exists: "exists already"
    }
  }

  func describe(_ state: State) -> String {
    self.describe(state.files.compactMapValues { state.contents[$0] })
  }

  private func describe(_ contents: [FilePath: [UInt64]]) -> String {
    let files = contents.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }
    return "{\(files.joined(separator: ", "))}"
  }
}
