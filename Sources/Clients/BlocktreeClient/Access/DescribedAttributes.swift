// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// A file's description in the form that `PathAccess` takes.
struct DescribedAttributes: AccessAttributes, Sendable {
  let type: Inodes.FileType
  let rules: AccessRules
  let share: Share?
  var readcapHolders: [TreePath]

  /// Nil if the process described the file with invalid values.
  init?(_ info: FileInfo) {
    guard let rules = AccessRules(info) else { return nil }
    self.type = info.type == .directory ? .directory : info.type == .credential ? .credential : .file
    self.rules = rules
    do {
      self.share = try info.share.map { try Share($0.message) }
      self.readcapHolders = try info.readcaps.map { try TreePath(parsing: $0) }
    } catch {
      return nil
    }
  }
}

extension PathAccess {
  /// Whether the caller may write a file, or add files to a directory.
  func permitsWriting(_ file: DescribedAttributes, for caller: CallerIdentity) -> Bool {
    guard file.type == .directory else { return self.permits(.write, by: file, for: caller) }
    let inside: PathAccess = self.entering(file, for: caller)
    return inside.isOpen && inside.permits([.write, .execute], by: file, for: caller)
  }
}
