// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
package import Trust

/// Translates the targets of symbolic links between the domain and this machine.
///
/// Relative targets are the same in both. An absolute one begins at the domain's root there, and at the machine's here:
///
/// | in the domain | here, with `/projects` mounted at `/home/ann/p` |
/// | --- | --- |
/// | `/projects/a` | `/home/ann/p/a` |
/// | `/people/bob`, which is not mounted | `bt:///people/bob`, which leads nowhere |
/// | `file:///usr/bin/env`, which leads nowhere | `/usr/bin/env` |
///
/// So a program reads the target that it has written, and no link of the domain leads to a local file by mistake.
package struct LinkTargetTranslator: Sendable {
  /// The mounted directory.
  let mountedDirectory: TreePath
  /// The mount point, as an absolute path.
  let mountPoint: [UInt8]

  private static let domainScheme = Array("bt://".utf8)
  private static let slash = UInt8(ascii: "/")

  package init(root: TreePath, folder: [UInt8]) {
    self.mountedDirectory = root
    self.mountPoint = folder == [Self.slash] ? [] : folder
  }

  /// Converts a target of this machine to the form of the domain.
  package func domainTarget(_ target: [UInt8]) -> String {
    if target.starts(with: Self.domainScheme + [Self.slash]) {
      return LocalNameEncoding.stored(target.dropFirst(Self.domainScheme.count))
    }
    guard target.first == Self.slash else { return LocalNameEncoding.stored(target) }
    guard let rest = Self.rest(of: target[...], below: self.mountPoint) else {
      return MachineLinkTarget.stored(LocalNameEncoding.stored(target))
    }
    let root = self.mountedDirectory.isRoot && !rest.isEmpty ? [] : self.mountedDirectory.bytes
    return String(decoding: root, as: UTF8.self) + LocalNameEncoding.stored(rest)
  }

  /// Converts a target of the domain to the form of this machine.
  package func localTarget(_ target: String) -> [UInt8] {
    if let path = MachineLinkTarget.path(in: target) { return LocalNameEncoding.bytes(path) }
    let bytes = LocalNameEncoding.bytes(target)
    guard bytes.first == Self.slash else { return bytes }
    let root = self.mountedDirectory.isRoot ? [] : LocalNameEncoding.bytes(self.mountedDirectory.description)
    guard let rest = Self.rest(of: bytes[...], below: root) else { return Self.domainScheme + bytes }
    let local = self.mountPoint + rest
    return local.isEmpty ? [Self.slash] : local
  }

  /// The rest of a path behind a directory: nothing, or a slash and more. Nil if the path is not in the directory.
  private static func rest(of path: ArraySlice<UInt8>, below directory: [UInt8]) -> ArraySlice<UInt8>? {
    guard path.starts(with: directory) else { return nil }
    // Only the root has a slash at its end.
    let rest = directory.isEmpty && path.count == 1 ? [] : path.dropFirst(directory.count)
    return rest.isEmpty || rest.first == self.slash ? rest : nil
  }
}
