// SPDX-License-Identifier: Apache-2.0

package import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import FoundationEssentials

extension RemotePath {
  /// Parses an argument. The error describes the form of a path.
  package static func parse(_ argument: String) throws -> RemotePath {
    guard let path = RemotePath(argument: argument) else {
      throw ValidationError("A path of the domain must begin with /, or with bt:// and the domain.")
    }
    return path
  }

  /// Completes paths of the domain in the shell.
  static let completion = CompletionKind.custom { arguments, _, prefix in
    await RemoteCompletion.shellCompletions(for: prefix, arguments: arguments)
  }

  /// Completes paths of the domain and local paths.
  static let completionWithLocalPaths = CompletionKind.custom { arguments, _, prefix in
    await RemoteCompletion.shellCompletions(for: prefix, arguments: arguments)
      + LocalCompletion.candidates(for: CompletionQuoting.unquotedText(of: prefix)).compactMap {
        CompletionQuoting.escapedCompletion($0, to: .requesting)
      }
  }
}

/// Finds the local paths that begin with the typed text.
private enum LocalCompletion {
  static func candidates(for prefix: String) -> [String] {
    let slash = prefix.utf8.lastIndex(of: UInt8(ascii: "/"))
    let start = slash.map { prefix.utf8.index(after: $0) } ?? prefix.startIndex
    let (folder, typed) = (String(prefix[..<start]), prefix[start...])
    let names = (try? FileManager.default.contentsOfDirectory(atPath: folder.isEmpty ? "." : folder)) ?? []
    return names.filter { $0.utf8.starts(with: typed.utf8) && (!typed.isEmpty || !$0.hasPrefix(".")) }.sorted().map {
      var isDirectory = false
      _ = FileManager.default.fileExists(atPath: folder + $0, isDirectory: &isDirectory)
      return folder + $0 + (isDirectory ? "/" : "")
    }
  }
}

/// Finds the paths of the domain that begin with the typed text.
private enum RemoteCompletion {
  /// The completions in the form that the shell needs. Empty after an error, which the user could not see.
  static func shellCompletions(for prefix: String, arguments: [String]) async -> [String] {
    let typed = CompletionQuoting.unquotedText(of: prefix)
    let found =
      (try? await self.candidates(for: typed, arguments: arguments.map { CompletionQuoting.unquotedText(of: $0) }))
      ?? []
    return found.compactMap { CompletionQuoting.escapedCompletion($0, to: .requesting) }
  }

  private static let countMax = 1000

  static func candidates(for prefix: String, arguments: [String]) async throws -> [String] {
    let prefix = prefix.isEmpty ? "/" : prefix
    guard let slash = prefix.utf8.lastIndex(of: UInt8(ascii: "/")),
      let directory = RemotePath(argument: String(Substring(prefix.utf8[...slash])))
    else { return [] }
    let typed = prefix.utf8[prefix.utf8.index(after: slash)...]
    let profile = try GlobalOptions(completing: arguments).loadProfile()
    let configuration = ClientConfiguration(timeout: .seconds(2), connectionPatience: .zero)
    return try await withClient(profile, configuration: configuration) { client in
      var found: [String] = []
      for try await entry in client.list(directory.text) where entry.name.utf8.starts(with: typed) {
        found.append(directory.appending(entry.name).text + (entry.type == .directory ? "/" : ""))
        if found.count >= self.countMax { break }
      }
      return found.sorted()
    }
  }
}
