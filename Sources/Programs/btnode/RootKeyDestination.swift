// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
private import Glibc
internal import Node
private import Support
internal import Trust

/// The option for the place of a new domain's root key.
struct RootKeyDestination: ParsableArguments {
  @Option(
    name: .customLong("root-key-to"),
    help: ArgumentHelp(
      "Write a new domain's root key to this file, instead of showing a recovery code.", valueName: "file"),
    completion: .file())
  var path: String?

  func validate() throws {
    if self.path == "-" { throw ValidationError("--root-key-to needs a file; it cannot write to standard output.") }
  }

  var delivery: DomainCreation.RootKeyDelivery {
    if let path { return .file(path) }
    return .recoveryCode { (code: RecoveryCode) throws -> Void in try Self.confirm(code) }
  }

  private static func confirm(_ code: RecoveryCode) throws {
    // The container image sets this, because container engines copy the terminal's output into a log on the host.
    let isLogged: Bool = getenv("BLOCKTREE_TERMINAL_IS_LOGGED") != nil
    guard !isLogged, let prompt: RecoveryCodePrompt = RecoveryCodePrompt.standard else {
      let reason: String = isLogged ? "A recovery code would end up in a log" : "No terminal can show a recovery code"
      throw ValidationError("\(reason); name a new file for the root key, on another disk, with --root-key-to.")
    }
    guard prompt.confirm(code) else {
      Output.note("no domain was created, as the recovery code was not confirmed; discard that code")
      throw ExitCode.failure
    }
  }

  /// Gives the new key to the user who has called `sudo`, and returns advice on keeping it.
  func handOver(besides directory: NodeDirectory) -> String {
    guard let path else {
      return """
        Your recovery code is the only copy of the root key. Keep a second copy of it in another place.
        If a command needs the root key, add '--root-key -', and type the code.
        """
    }
    // This fails on exFAT, where the mount decides the owner.
    if let user = OwnerProfileInstaller.sudoUser { _ = lchown(path, user.number, .max) }
    return """
      \(path) is the only copy of the root key. Keep it offline, with a second copy in another place.
      Its holder controls the domain, and you need it to restore a backup.
      """ + Self.warning(aboutKeyAt: path, besides: directory)
  }

  private static func warning(aboutKeyAt path: String, besides directory: NodeDirectory) -> String {
    if FilesystemType.isInMemory(path) {
      return "\nWarning: the key is only in memory, and a restart deletes it. Copy it now. Was the stick mounted?"
    }
    guard DiskSet(holding: path).overlaps(DiskSet(holding: directory.path)) else { return "" }
    return "\nWarning: the key is on the node's own disk. Was the stick mounted?"
  }
}
