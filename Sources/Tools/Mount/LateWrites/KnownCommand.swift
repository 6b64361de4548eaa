// SPDX-License-Identifier: Apache-2.0

/// Common commands whose intent their requests do not show.
enum KnownCommand: Sendable {
  /// Removes its source after `close`. The source can be outside of the mount.
  case move
  case copy
  case remove
  /// Empties a file without writing it again.
  case truncate
  /// `sync -f`.
  case syncFilesystem
  /// Overwrites a file even if `ftruncate` has failed, which would leave the former end in place.
  case vim

  /// - Parameter arguments: called only if the name does not decide. Returns nil if they are unknown.
  init?(name: String, arguments: () -> [String]?) {
    func mayHave(_ isMeant: (String) -> Bool) -> Bool { arguments()?.contains(where: isMeant) ?? true }
    switch name {
    case "mv": self = .move
    case "tar" where mayHave({ $0.hasPrefix("--rem") }): self = .move
    case "rsync" where mayHave({ $0.hasPrefix("--remove-s") }): self = .move
    case "rclone" where mayHave({ $0 == "move" || $0 == "moveto" }): self = .move
    case "zip" where mayHave({ $0.hasPrefix("-") && $0.contains("m") }): self = .move
    case "zstd" where mayHave({ $0 == "--rm" }): self = .move
    case "cp": self = .copy
    case "truncate": self = .truncate
    case "rm", "unlink": self = .remove
    case "sync" where mayHave({ $0 == "-f" || $0.hasPrefix("--f") }): self = .syncFilesystem
    case "vi", "vim", "gvim", "vimdiff", "view", "ex", "editor", "vim.basic", "vim.tiny": self = .vim
    default: return nil
    }
  }
}
