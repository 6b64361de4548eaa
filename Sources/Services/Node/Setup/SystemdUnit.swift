// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import Glibc
internal import Support

/// The unit `btnode@NAME`, with which systemd runs the process in `/var/lib/blocktree/NAME`, if the package is
/// installed.
package struct SystemdUnit: Hashable, Sendable, CustomStringConvertible {
  static let dataDirectory = "/var/lib/blocktree"

  /// The name of the unit, such as `btnode@home`.
  package let name: String
  package var description: String { self.name }

  /// The unit for a node's directory. Nil unless the directory is directly in `/var/lib/blocktree` and systemd accepts
  /// its name. Does not check that the unit is installed: see ``isAvailable``.
  package init?(of directory: String) {
    let (parent, name) = OwnerOnlyFiles.split(directory)
    guard parent == Self.dataDirectory, Self.isValidName(name) else { return nil }
    self.name = "btnode@\(name)"
  }

  /// Whether systemd accepts a name without escaping.
  static func isValidName(_ name: String) -> Bool {
    !name.isEmpty && !name.hasPrefix(".") && name.utf8.count <= 200
      && name.utf8.allSatisfy { byte in
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
          UInt8(ascii: "0")...UInt8(ascii: "9"):
          true
        default: "_-.".utf8.contains(byte)
        }
      }
  }

  /// Whether this user can run processes with systemd: the user is root, and systemd runs and knows the unit.
  package static var isAvailable: Bool { geteuid() == 0 && self.isInstalled }

  /// Whether systemd runs on this machine and knows the unit, so that root can run processes with it.
  package static var isInstalled: Bool {
    let folders = ["/etc", "/usr/local/lib", "/usr/lib", "/lib"]
    return OwnerOnlyFiles.exists("/run/systemd/system")
      && folders.contains { OwnerOnlyFiles.exists("\($0)/systemd/system/btnode@.service") }
  }

  /// The command that ``start()`` runs.
  package var command: [String] { ["systemctl", "enable", "--now", self.description] }

  /// Starts the process, now and at each boot. Returns when the process serves, or waits for other processes.
  package func start() async throws {
    let environment = ProcessInfo.processInfo.environment.map { "\($0.key)=\($0.value)" }
    let process = try NodeChildProcess("/usr/bin/env", self.command, environment: environment, log: "/dev/null")
    // The timeout is long, because opening a large store may take long. A new store opens at once.
    guard try await process.end(within: .seconds(600)) == .exited(0) else {
      throw NodeError.unitNotStarted(self.description)
    }
  }
}
