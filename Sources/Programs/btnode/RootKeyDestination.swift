// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
private import Glibc
internal import Node
private import Support
private import Trust

/// The option for the place of a new domain's root key.
struct RootKeyDestination: ParsableArguments {
  @Option(
    name: .customLong("root-key-to"),
    help: ArgumentHelp(
      "For a new domain: write the root key only to this new file, for example on a USB stick (default: root-key.pem in "
        + "the node's directory).", valueName: "file"), completion: .file())
  var path: String?

  func validate() throws {
    if self.path == "-" { throw ValidationError("--root-key-to needs a file; it cannot write to standard output.") }
  }

  /// Gives the new key to the user who has called `sudo`, and returns advice on keeping it.
  func handOver(besides directory: NodeDirectory) -> String {
    guard let path else {
      return """
        \(directory.rootKey) is the root key. It is not needed from day to day: move it to a safe place
        that is offline. Its holder controls the domain, and without it a lost authority cannot be replaced.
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
    guard let disk = FilesystemID.of(path), disk == FilesystemID.of(directory.path) else { return "" }
    return "\nWarning: the key is on the node's own disk. Was the stick mounted?"
  }
}
