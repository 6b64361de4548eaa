// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation
private import Glibc
internal import Node

/// Moves the profile of a new domain's owner from the node's directory to the place where `btrpc` looks for it.
struct OwnerProfileInstaller {
  /// The location of a profile, and advice for people if `btrpc` does not find it by itself.
  struct LocationWithAdvice {
    var path: String
    var advice: String?
  }

  /// The place that was chosen for the profile. A repeated restore must use the same one.
  struct Destination: Codable {
    let path: String
    /// Where `btrpc` looks for a profile.
    let usual: String
  }

  let directory: NodeDirectory

  /// The user who has called `sudo`, and will use the profile.
  static var sudoUser: (number: UInt32, group: UInt32, home: String)? {
    let environment = ProcessInfo.processInfo.environment
    guard geteuid() == 0, let name = environment["SUDO_USER"], name != "root", let user = getpwnam(name) else {
      return nil
    }
    return (user.pointee.pw_uid, user.pointee.pw_gid, String(cString: user.pointee.pw_dir))
  }

  /// The command with which this user starts a process. It begins with `sudo` if the user has called `sudo` now.
  static func startCommand(_ unit: SystemdUnit) -> [String] { (self.sudoUser == nil ? [] : ["sudo"]) + unit.command }

  /// Where `btrpc` looks for a profile when this user runs it.
  static var defaultProfile: String {
    self.sudoUser.map { "\($0.home)/.config/blocktree" }
      ?? Profile.defaultDirectory(environment: ProcessInfo.processInfo.environment)
  }

  /// If `btrpc` has a default profile already, the new one gets a similar name or stays where it was made.
  func chooseDestination() -> Destination {
    let usual: String = Self.defaultProfile
    if Self.sudoUser != nil { return Destination(path: Self.unusedPath(usual), usual: usual) }
    if URL(filePath: usual).standardized.path == URL(filePath: self.directory.profile).standardized.path {
      return Destination(path: self.directory.profile, usual: self.directory.profile)
    }
    // The profile must leave a directory that belongs to another user, or that systemd will give to one.
    let mustLeave: Bool =
      SystemdUnit.isAvailable && SystemdUnit(of: self.directory.path) != nil
      || ActingUser(owning: self.directory.path).otherUserID != nil
    let stays: Bool = !mustLeave && FileManager.default.fileExists(atPath: usual)
    return Destination(path: stays ? self.directory.profile : Self.unusedPath(usual), usual: usual)
  }

  /// Moves the profile, and returns its location. It stays where it was made if it cannot be moved. Idempotent.
  func install(at destination: Destination) async -> LocationWithAdvice {
    let recipient: ActingUser = Self.sudoUser.map { ActingUser(user: $0.number, group: $0.group) } ?? .caller
    if destination.path != self.directory.profile {
      do { try await ProfileMove.run(from: self.directory, to: destination.path, for: recipient) } catch {
        return LocationWithAdvice(
          path: self.directory.profile,
          advice: "The profile could not be moved to \(destination.path) (\(error)); move it there, or name it with "
            + "--profile.")
      }
    }
    guard destination.path != destination.usual else { return LocationWithAdvice(path: destination.path) }
    return LocationWithAdvice(
      path: destination.path,
      advice: "btrpc uses another profile by default, \(destination.usual); to use this one, name it with --profile.")
  }

  /// Returns an unused path: the usual one, or that with a number.
  private static func unusedPath(_ usual: String) -> String {
    let others = (2...99).lazy.map { "\(usual)-\($0)" }
    return ([usual] + others).first { !FileManager.default.fileExists(atPath: $0) } ?? usual
  }
}
