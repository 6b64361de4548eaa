// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// The kind of folder that is measured.
enum FolderKind: String, BenchPart {
  case disk
  /// A mount with default options, which caches names and attributes under leases.
  case mount
  /// A mount that asks a process for each name.
  case unleased
  /// A mount in which `close` does not wait for the disks. Only the creation of files is measured.
  case async
  /// A mount that caches names and attributes for a second.
  case cached
  /// A folder of the disk, served by sshd and mounted by sshfs.
  case sshfs

  var text: String {
    switch self {
    case .disk: "disk"
    case .mount: "mounted"
    case .unleased: "mounted with --no-leases"
    case .async: "mounted with --async"
    case .cached: "mounted with --cache 1"
    case .sshfs: "sshfs"
    }
  }

  /// The options of `btrpc mount`; nil for a folder that Blocktree does not serve.
  var mountOptions: [String]? {
    switch self {
    case .disk, .sshfs: nil
    case .mount: []
    case .unleased: ["--no-leases"]
    case .async: ["--async"]
    case .cached: ["--cache", "1"]
    }
  }
}
