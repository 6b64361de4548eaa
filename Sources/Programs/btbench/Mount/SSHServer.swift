// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Glibc
internal import Node

/// An sshd on the loopback interface that serves only SFTP, to one key. It has its own keys and configuration, and so
/// does its client. The process is killed when this value is released.
struct SSHServer: Sendable {
  /// The configuration file with which ssh connects to this server.
  let clientConfigurationPath: String
  private let process: NodeChildProcess

  static let host = "127.0.0.1"
  /// The cipher of our TLS connections. It is faster than ssh's default on processors with AES instructions.
  private static let cipher = "aes256-gcm@openssh.com"
  /// The user that root appears as, in a user namespace. As root, sshd would need a system user and a system directory
  /// that only an installation creates.
  private static let unprivilegedUser = "nobody"
  private static let startTimeout = Duration.seconds(30)

  /// Returns when the server listens.
  ///
  /// - Parameters:
  ///   - executable: the path of sshd. If it does not exist, an installed sshd is used.
  ///   - directory: for keys, configuration and the log; must not exist.
  /// - Throws: ``MissingProgram`` without sshd or ssh-keygen.
  static func start(_ executable: String, in directory: String) async throws -> SSHServer {
    let isUnpacked = FileManager.default.isExecutableFile(atPath: executable)
    guard let sshd = isUnpacked ? executable : ExternalProgram.findExecutable("sshd") else {
      throw MissingProgram("sshd is missing; 'scripts/install-program openssh-server sshd' fetches it")
    }
    let directory = URL(fileURLWithPath: directory).path
    let log = "\(directory)/log"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    for key in ["host", "client"] {
      _ = try await ExternalProgram.run(
        "ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", "\(directory)/\(key)"], log: log)
    }
    let isRoot = geteuid() == 0
    try self.writeConfiguration(in: directory, port: await FreePort.find(), user: isRoot ? self.unprivilegedUser : nil)
    // sshd refuses to start by a relative path.
    let command =
      (isRoot ? ["unshare", "--user", "--map-user=\(self.unprivilegedUser)"] : [])
      + [URL(fileURLWithPath: sshd).path, "-D", "-e", "-f", "\(directory)/sshd_config"]
    let process = try ExternalProgram.start(command[0], Array(command.dropFirst()), log: log)
    let deadline = ContinuousClock.now + self.startTimeout
    while !ExternalProgram.tail(of: log).contains("Server listening") {
      guard process.pollEnd() == nil, ContinuousClock.now < deadline else {
        throw BenchFailure("sshd did not start\(ExternalProgram.tail(of: log))")
      }
      try await Task.sleep(for: .milliseconds(20))
    }
    return SSHServer(clientConfigurationPath: "\(directory)/ssh_config", process: process)
  }

  /// - Parameter user: nil for the current user.
  private static func writeConfiguration(in directory: String, port: Int, user: String?) throws {
    let server = """
      ListenAddress \(self.host):\(port)
      HostKey "\(directory)/host"
      AuthorizedKeysFile "\(directory)/client.pub"
      AuthenticationMethods publickey
      PidFile none
      StrictModes no
      UsePAM no
      DisableForwarding yes
      PermitUserRC no
      Subsystem sftp internal-sftp
      ForceCommand internal-sftp

      """
    let client = """
      Port \(port)
      Ciphers \(self.cipher)
      IdentityFile "\(directory)/client"
      IdentitiesOnly yes
      IdentityAgent none
      HostKeyAlias bench
      UserKnownHostsFile "\(directory)/known_hosts"
      GlobalKnownHostsFile /dev/null
      StrictHostKeyChecking yes
      BatchMode yes
      \(user.map { "User \($0)" } ?? "")

      """
    let knownHosts = try "bench " + String(contentsOfFile: "\(directory)/host.pub", encoding: .utf8)
    for (name, text) in [("sshd_config", server), ("ssh_config", client), ("known_hosts", knownHosts)] {
      try text.write(toFile: "\(directory)/\(name)", atomically: true, encoding: .utf8)
    }
  }
}
