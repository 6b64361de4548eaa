// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation
internal import Trust

/// The location of backups, as given on the command line.
package enum BackupTarget: Hashable, Sendable, ExpressibleByArgument {
  /// An absolute local path, and the argument if its first name has a colon, like the address of another machine.
  case folder(String, colonSpelling: String? = nil)
  /// A directory and its domain; nil for the profile's domain.
  case directory(String, domain: String?)

  private static let scheme = "bt://"

  package init?(argument: String) {
    guard argument.hasPrefix(Self.scheme) else {
      guard !argument.isEmpty, argument != "-" else { return nil }
      var path = Self.absolute(argument)
      while path.utf8.count > 1, path.utf8.last == UInt8(ascii: "/") { path.removeLast() }
      self = .folder(path, colonSpelling: argument.prefix { $0 != "/" }.contains(":") ? argument : nil)
      return
    }
    if let path = RemotePath(argument: String(argument.dropFirst(Self.scheme.count))) {
      self = .directory(path.text, domain: nil)
    } else if let place = try? DomainPath(parsing: argument) {
      self = .directory("\(place.path)", domain: "\(place.domain)")
    } else {
      return nil
    }
  }

  /// Whether the argument has the form `scheme://`, `user@host:` or `host:/`.
  var namesOtherMachine: Bool {
    guard case .folder(_, let spelling?) = self else { return false }
    let start: Substring = spelling.prefix { $0 != "/" }
    return start.hasSuffix(":") && start.count < spelling.count || start.prefix { $0 != ":" }.contains("@")
  }

  /// Warns if a backup file is named like a file on another machine. Refusing it would break scripts that use names
  /// such as `home@02:00`.
  static func warnIfMeantForOtherMachine(file: String) {
    guard let target = BackupTarget(argument: file), target.namesOtherMachine else { return }
    CommandOutput.printError(Terminal.escaped("btrpc: warning: the backup is a file on this machine: \(target.text)"))
  }

  /// Makes a local path absolute, so that a scheduled run can use it from any working directory.
  package static func absolute(_ path: String) -> String {
    path.hasPrefix("/") ? path : "\(FileManager.default.currentDirectoryPath)/\(path)"
  }

  /// The text form, which the initialiser parses again. Of the bytes in a URI, only percent signs are encoded.
  package var text: String {
    switch self {
    case .folder(let path, _): path
    case .directory(let path, nil): Self.scheme + path
    case .directory(let path, let domain?): Self.scheme + domain + RemotePath.escapingPercentSigns(path)
    }
  }

  /// Opens the location and passes it to `body`.
  ///
  /// - Parameters:
  ///   - client: a client of the backed-up domain. If nil, a connection is made only for a directory.
  ///   - profile: the profile for a directory; nil to use the client's.
  func withOpenTarget<Result: Sendable>(
    _ client: Client?, profile: String?, _ options: GlobalOptions,
    _ body: @escaping @Sendable (any BackupLocation) async throws -> Result
  ) async throws -> Result {
    switch self {
    case .folder(let path, _): return try await body(LocalBackupLocation(path))
    case .directory(let path, let domain):
      func checkedLocation(_ client: Client) throws -> DomainBackupLocation {
        guard let domain, domain != client.profile.domain else { return DomainBackupLocation(path, of: client) }
        throw CommandFailure("\(self.text) is in another domain; name a profile for that domain with --target-profile")
      }
      if let client, profile == nil { return try await body(try checkedLocation(client)) }
      var options = options
      if let profile { (options.profile, options.address, options.dns) = (profile, [], nil) }
      return try await withClient(try options.loadProfile(), configuration: options.clientConfiguration) { client in
        try await body(try checkedLocation(client))
      }
    }
  }
}

/// The option of commands that can create a target.
struct NewTargetOption: ParsableArguments {
  @Flag(help: "Accept an empty folder or another disk at a known path.")
  var newTarget: Bool = false

  var admission: RememberedTarget.Admission { self.newTarget ? .newTarget : .firstUse }
}

/// The argument and the option that select a location of backups.
struct BackupTargetOptions: ParsableArguments {
  @Argument(
    help: ArgumentHelp(
      "The folder of backups: local, bt:///PATH or bt://DOMAIN/PATH.",
      valueName: "target"), completion: .directory)
  var target: BackupTarget

  @Option(
    help: ArgumentHelp("Your profile for the target's domain.", valueName: "dir"),
    completion: .directory)
  var targetProfile: String?

  func remembered(_ options: GlobalOptions) -> RememberedTarget {
    RememberedTarget(self.target, targetProfile: self.targetProfile, profile: options.profileDirectory)
  }

  /// Opens the existing backups at the target and passes them to `body`.
  func withStore<Result: Sendable>(
    _ options: GlobalOptions, _ body: @escaping @Sendable (BackupStore) async throws -> Result
  ) async throws -> Result {
    try await self.target.withOpenTarget(nil, profile: self.targetProfile, options) { place in
      try await body(try await BackupStore.open(place, observer: self.remembered(options).damageObserver))
    }
  }
}
