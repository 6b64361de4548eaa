// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import CLinux
internal import CommandParsing
private import Glibc
package import Trees

/// The helper of mount(8) for filesystems of the type `blocktree` in `/etc/fstab`.
///
/// mount(8) runs `mount.blocktree SOURCE FOLDER [-sfnv] [-N NAMESPACE] [-o OPTIONS]`, which is a link to this program;
/// see "external helpers" in mount(8).
package struct FstabMount: Sendable {
  private static let name = "mount.blocktree"

  /// The equivalent arguments of `btrpc mount`.
  package private(set) var arguments: [String] = []
  /// Whether to check the arguments only.
  package private(set) var isDryRun = false
  /// The file of the mount namespace to mount in; nil for this process's own.
  package private(set) var mountNamespace: String?
  /// Warnings about options that have no effect although the user may rely on them.
  package private(set) var remarks: [String] = []

  // MARK: Options

  /// The options of `btrpc mount` without a value, for an error message.
  private static let flags = "sealed, keep, async_close, defer, allow_other, local_users, no_leases"
  /// The options of `btrpc mount` that take a value, with `_` for `-`, and whether the value is a file.
  private static let valueOptions = [
    "profile": true, "log": true, "owners": true, "cache": false, "cache_size": false, "keep_size": false,
    "timeout": false,
  ]

  /// Options that mount(8) or systemd handle, that always apply, or that have no effect here.
  private static let ignoredOptions = Set(
    """
    defaults auto noauto user nouser users nousers owner noowner group nogroup nofail _netdev comment helper uhelper \
    async dirsync atime noatime diratime nodiratime relatime norelatime strictatime \
    nostrictatime lazytime nolazytime iversion noiversion mand nomand silent loud
    """.split(separator: " ").map(String.init))

  private static let optionWarnings = [
    "sync": "sync has no effect: data is stored when a program closes the file or calls fsync"
  ]

  /// - Parameter withheld: finds the options for a folder that mount(8) does not pass on.
  package init(_ words: [String], withheld: (_ folder: String) -> [String] = { _ in [] }) throws(CommandFailure) {
    var (places, options, isSloppy) = ([String](), [String](), false)
    var rest = words[...]
    while let word = rest.popFirst() {
      guard word.hasPrefix("-") else {
        places.append(word)
        continue
      }
      var letters = word.dropFirst()
      while let letter = letters.popFirst() {
        switch letter {
        case "s": isSloppy = true
        case "f": self.isDryRun = true
        // Ignore these: there is no table of mounts to update, and mount(8) itself prints the details.
        case "n", "v": break
        case "o", "N":
          guard let value = letters.isEmpty ? rest.popFirst() : String(letters) else { throw Self.usage }
          if letter == "N" { self.mountNamespace = value } else { options += Self.splitAtUnquotedCommas(value) }
          letters = ""
        default: throw Self.usage
        }
      }
    }
    guard places.count == 2 else { throw Self.usage }
    // Put them first: mount(8) passes `nosuid` and `nodev` only if these apply.
    if options.contains("local_users") { options = withheld(places[1]) + options }
    var isReadOnly = false
    // Of `suid` and `nosuid`, the last one counts, and likewise for `dev`. Without `local_users`, both have no effect.
    var (keepsUsers, obeysSetID, hasDevices) = (false, false, false)
    var (runsPrograms, followsLinks) = (true, true)
    for option in options {
      switch option {
      case "ro": isReadOnly = true
      case "rw": isReadOnly = false
      case "allow_other": self.arguments.append("--allow-other")
      case "local_users": keepsUsers = true
      case "suid", "nosuid": obeysSetID = option == "suid"
      case "dev", "nodev": hasDevices = option == "dev"
      case "exec", "noexec": runsPrograms = option == "exec"
      case "symfollow", "nosymfollow": followsLinks = option == "symfollow"
      case "sealed": self.arguments.append("--sealed")
      case "no_leases": self.arguments.append("--no-leases")
      case "keep": self.arguments.append("--keep")
      case "defer": self.arguments.append("--defer")
      case "async_close": self.arguments.append("--async")
      default: try self.parseOption(option, isSloppy: isSloppy)
      }
    }
    if isReadOnly { self.arguments.append("--read-only") }
    if !runsPrograms { self.arguments.append("--noexec") }
    if !followsLinks { self.arguments.append("--nosymfollow") }
    if keepsUsers {
      self.arguments.append("--local-users")
      if obeysSetID { self.arguments.append("--suid") }
      if hasDevices { self.arguments.append("--dev") }
    }
    self.arguments += ["--"] + places
  }

  private mutating func parseOption(_ option: String, isSloppy: Bool) throws(CommandFailure) {
    let parts = option.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
    let name = parts[0]
    if let isFile = Self.valueOptions[name] {
      guard parts.count == 2, !isFile || parts[1].utf8.first == UInt8(ascii: "/") else {
        let unit = name == "cache_size" ? "MiB" : name == "keep_size" ? "GiB" : "seconds"
        let value = isFile ? "an absolute path" : "a number of \(unit)"
        throw CommandFailure("the option \(name) takes \(value), as in \(name)=\(isFile ? "/a/b" : "30")")
      }
      let option = name.map { $0 == "_" ? "-" : $0 }
      self.arguments.append("--\(String(option))=\(parts[1])")
    } else if let remark = Self.optionWarnings[option] {
      self.remarks.append(remark)
    } else if name == "remount" {
      throw CommandFailure("the options of a mount cannot be changed; unmount it, and mount it again")
    } else if !isSloppy, !Self.ignoredOptions.contains(name), !name.hasPrefix("x-"), !name.hasPrefix("X-") {
      let known = Self.valueOptions.keys.sorted().map { "\($0)=" }.joined(separator: ", ")
      throw CommandFailure("the option \(option) does not exist; use ro, \(Self.flags), \(known)")
    }
  }

  /// Splits at commas, except those between quotation marks, like mount(8).
  static func splitAtUnquotedCommas(_ text: String) -> [String] {
    var options = [String.UnicodeScalarView()]
    var isQuoted = false
    for scalar in text.unicodeScalars {
      switch scalar {
      case "\"": isQuoted.toggle()
      case "," where !isQuoted: options.append(.init())
      default: options[options.count - 1].append(scalar)
      }
    }
    return options.filter { !$0.isEmpty }.map { String($0) }
  }

  private static var usage: CommandFailure {
    CommandFailure(
      "usage: \(self.name) PATH FOLDER [-sfnv] [-N NAMESPACE] [-o OPTIONS]; see docs/mount.md#mount-at-boot")
  }

  // MARK: Running

  /// Whether mount(8) has started this process.
  static var isInvokedByMount: Bool {
    ProgramArguments.texts.first?.split(separator: "/").last.map(String.init) == self.name
  }

  /// Mounts the filesystem, or prints an error.
  ///
  /// - Returns: the exit status that mount(8) expects: 0 for success, 1 for wrong usage, 32 if nothing was mounted.
  static func run(_ words: [String]) async -> Int32 {
    do {
      let mount = try FstabMount(words, withheld: WithheldMountOptions.find)
      if let namespace = mount.mountNamespace { try TargetMountNamespace.restartInNamespace(namespace) }
      var command = try await MountCommand.asyncParse(mount.arguments)
      if !BackgroundMount.isBackgroundProcess {
        for remark in mount.remarks { CommandOutput.printError("btrpc: \(remark)") }
      }
      if mount.isDryRun { return 0 }
      return await self.run(&command)
    } catch let error as CommandFailure {
      CommandOutput.printError(ErrorText.line(for: error))
    } catch {
      CommandOutput.printError("btrpc: \(MountCommand.message(for: error))")
    }
    return 1
  }

  private static func run(_ command: inout MountCommand) async -> Int32 {
    do {
      try await command.run()
      return 0
    } catch let status as ExitCode {
      // The background process has printed its error already.
      return status.rawValue
    } catch {
      CommandOutput.printError(ErrorText.line(for: error))
      return 32
    }
  }
}

/// The mount namespace in which `mount -N` makes this program mount.
///
/// The whole process must be in the namespace, because it looks for its folder in the table of mounts. Linux can move
/// only single threads. So this thread moves, and then executes the same command again in this process.
enum TargetMountNamespace {
  private static let markerEnvironmentVariable = "BLOCKTREE_MOUNT_IN_NAMESPACE"

  /// Moves this program to the namespace, and starts it again there. Returns if the process is in the namespace
  /// already.
  ///
  /// - Parameter path: the file of the namespace.
  static func restartInNamespace(_ path: String) throws(CommandFailure) {
    if getenv(self.markerEnvironmentVariable) != nil { return }
    let file = open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { throw self.failure(path) }
    defer { close(file) }
    guard blocktree_enter_mount_namespace(file) == 0 else { throw self.failure(path) }
    setenv(self.markerEnvironmentVariable, "1", 1)
    _ = ProgramArguments.withVector { execv("/proc/self/exe", $0) }
    throw self.failure("cannot start btrpc in the namespace \(path)")
  }

  private static func failure(_ what: String) -> CommandFailure {
    CommandFailure("\(what): \(String(cString: strerror(errno)))")
  }
}
