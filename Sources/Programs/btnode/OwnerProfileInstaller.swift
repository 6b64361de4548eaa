// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation
private import Glibc
internal import Node
internal import Support

/// Moves the profile of a new domain's owner from the node's directory to the place where `btrpc` looks for it.
struct OwnerProfileInstaller {
  /// The location of a profile, and advice for people if `btrpc` does not find it by itself.
  struct LocationWithAdvice {
    var path: String
    var advice: String?
  }

  let directory: NodeDirectory
  private let environment = ProcessInfo.processInfo.environment

  /// The user who has called `sudo`, and will use the profile.
  static var sudoUser: (name: String, number: UInt32, home: String)? {
    let environment = ProcessInfo.processInfo.environment
    guard geteuid() == 0, let name = environment["SUDO_USER"], name != "root", let user = getpwnam(name) else {
      return nil
    }
    return (name, user.pointee.pw_uid, String(cString: user.pointee.pw_dir))
  }

  /// The command with which this user starts a process. It begins with `sudo` if the user has called `sudo` now.
  static func startCommand(_ unit: SystemdUnit) -> [String] { (self.sudoUser == nil ? [] : ["sudo"]) + unit.command }

  /// Makes a copy that only root can read, of a profile that belongs to another user. The caller must remove it.
  static func privateCopy(of profile: String) throws -> String {
    let files = FileManager.default
    let copy = files.temporaryDirectory.appending(path: "blocktree-\(UUID())").path
    try files.createDirectory(atPath: copy, withIntermediateDirectories: false, attributes: [.posixPermissions: 0o700])
    do {
      for name in try files.contentsOfDirectory(atPath: profile) where name.hasSuffix(".pem") || name.hasSuffix(".json")
      {
        let bytes = try Data(contentsOf: URL(filePath: "\(profile)/\(name)"))
        try DurableFile<NodeError>.write(Array(bytes), to: "\(copy)/\(name)", syncsName: false)
      }
    } catch {
      try? files.removeItem(atPath: copy)
      throw ValidationError("\(profile) cannot be read.")
    }
    return copy
  }

  /// Moves the profile, and returns its location. If `btrpc` has a default profile already, the new one gets a similar
  /// name or stays where it was made. It also stays there if it cannot be moved.
  func install() async throws -> LocationWithAdvice {
    if let caller = Self.sudoUser {
      let usual = "\(caller.home)/.config/blocktree"
      let free = Self.unusedPath(usual)
      let place = try await self.moveProfile(to: caller.name, free)
      return free == usual ? place : Self.nonDefaultLocation(usual, place.path)
    }
    let target = Profile.defaultDirectory(environment: self.environment)
    let files = FileManager.default
    guard !files.fileExists(atPath: target) else {
      // systemd gives the directory to another user, and then only that user could read the profile.
      if SystemdUnit.isAvailable, SystemdUnit(of: self.directory.path) != nil {
        let free = Self.unusedPath(target)
        if rename(self.directory.profile, free) == 0 { return Self.nonDefaultLocation(target, free) }
      }
      return self.unmovedLocation(target, isTaken: true)
    }
    let parent = target.split(separator: "/", omittingEmptySubsequences: false).dropLast().joined(separator: "/")
    if !parent.isEmpty {
      try? files.createDirectory(
        atPath: parent, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
    }
    if rename(self.directory.profile, target) == 0 { return LocationWithAdvice(path: target) }
    return errno == EXDEV ? try await self.moveProfile(to: nil, target) : self.unmovedLocation(target)
  }

  /// Returns an unused path: the usual one, or that with a number.
  private static func unusedPath(_ usual: String) -> String {
    let others = (2...99).lazy.map { "\(usual)-\($0)" }
    return ([usual] + others).first { !FileManager.default.fileExists(atPath: $0) } ?? usual
  }

  private static func nonDefaultLocation(_ usual: String, _ path: String) -> LocationWithAdvice {
    LocationWithAdvice(
      path: path,
      advice: "btrpc uses another profile by default, \(usual); to use this one, name it with --profile.")
  }

  /// Moves the profile by copying it, to another disk or another user's folder. The files are written with that user's
  /// rights, so that root changes nothing in the folder.
  private func moveProfile(to user: String?, _ target: String) async throws -> LocationWithAdvice {
    let script = """
      tar --create --directory "$1" . | ${2:+runuser --user "$2" --} sh -c '
        umask 077 && mkdir -p "${1%/*}" && mkdir "$1" || exit 1
        tar --extract --no-same-owner --directory "$1" || { rm -r "$1"; exit 1; }' sh "$3" &&
        sync && diff --recursive "$1" "$3"
      """
    let environment = self.environment.map { "\($0.key)=\($0.value)" }
    let shell = try NodeChildProcess(
      "/bin/sh", ["-c", script, "sh", self.directory.profile, user ?? "", target], environment: environment,
      log: "/dev/null")
    guard try await shell.end(within: .seconds(30)) == .exited(0) else { return self.unmovedLocation(target) }
    try? FileManager.default.removeItem(atPath: self.directory.profile)
    return LocationWithAdvice(path: target)
  }

  /// - Parameter isTaken: whether `btrpc` has a default profile there already.
  private func unmovedLocation(_ target: String, isTaken: Bool = false) -> LocationWithAdvice {
    let profile = self.directory.profile
    // The profile is already where btrpc looks for it.
    if URL(fileURLWithPath: target).standardized.path == URL(fileURLWithPath: profile).standardized.path {
      return LocationWithAdvice(path: profile)
    }
    if isTaken { return Self.nonDefaultLocation(target, profile) }
    return LocationWithAdvice(
      path: profile,
      advice:
        "The profile could not be moved to \(target), where btrpc looks for it; move it there, or name it with "
        + "--profile.")
  }
}
