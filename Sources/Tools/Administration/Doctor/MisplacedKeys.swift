// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema

/// Findings about keys that are where they should not be.
enum MisplacedKeys {
  static func strayKeys(in clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.flatMap(\.view.strayKeys).map { key in
      guard key.hasFileID else {
        return Finding(
          .info, [key.principal], "the search for further keys of \(key.principal) has not ended",
          "check again in a moment", "btrpc doctor")
      }
      let file: String =
        key.path.isEmpty ? "the file with the id \(key.fileID.generation):\(key.fileID.inode)" : key.path
      return Finding(
        .warning, [key.principal],
        "\(file) can be decrypted with a key of \(key.principal) that has no valid credential",
        "revoke the key, and grant it again if \(key.principal) still needs it",
        "btrpc revoke \(key.path.isEmpty ? "PATH" : ShellWord.quoted(key.path)) \(ShellWord.quoted(key.principal))")
    }
  }

  /// Only remarks, because the owner may keep a copy of a node's directory instead.
  static func nodeOnlyKeys(in facts: DomainFacts) -> [Finding] {
    facts.nodeOnlyKeys.map { path in
      Finding(
        .info, [path],
        "only nodes have the key of the key-isolated directory \(path), so no profile can restore it from a backup",
        "grant the key to the domain's owner, and keep a copy of that profile",
        "btrpc grant \(ShellWord.quoted(path)) \(facts.owner.map(ShellWord.quoted) ?? "OWNER") --key")
    }
  }

  static func rootKeys(in facts: DomainFacts) -> [Finding] {
    facts.processes.filter { $0.status?.hasRootKey_p == true }.map {
      Finding(
        .warning, [$0.name],
        "the root key is in the directory of \($0.name), so it would be lost or stolen with that disk",
        "copy it to two offline places, and then overwrite it",
        "shred -u DIR/\(ShellWord.quoted($0.status?.rootKeyFile ?? "FILE"))")
    }
  }
}
