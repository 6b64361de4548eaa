// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Node
internal import Transport
internal import Trust

/// The option for a node's directory.
struct DirectoryOption: ParsableArguments {
  @Option(name: [.customLong("dir"), .short], help: "The node's directory.", completion: .directory)
  var directory: String
}

/// Runs a command with the settings from its options. A value outside its limits is a usage error, like one that cannot
/// be parsed. The same value in a file or in the environment is a failure.
///
/// - Parameter options: the option of each setting, by the setting's name.
func withUsageErrors<Result>(_ options: [String: String], _ body: () async throws -> Result) async throws -> Result {
  do {
    return try await body()
  } catch NodeError.setting(let name, let expected) {
    guard let option = options[name] else { throw NodeError.setting(name, expected: expected) }
    throw ValidationError("\(option) must be \(expected).")
  }
}

extension ListenAddress {
  /// Parses an address that a person has typed. The error says what is wrong with it.
  static func parseArgument(_ text: String) throws -> ListenAddress {
    do { return try ListenAddress(parsing: text) } catch { throw ValidationError(NetworkAddress.advice(on: text)) }
  }
}

extension NetworkAddress {
  /// Parses an address that a person has typed. The error says what is wrong with it.
  static func parseArgument(_ text: String) throws -> NetworkAddress {
    do { return try NetworkAddress(parsing: text) } catch { throw ValidationError(Self.advice(on: text)) }
  }
}
