// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The rule of shared folders that a request breaks. A `file` begins with the name of the moved or shared item, and is
/// nil if the caller may not see it.
package enum ShareRefusal: Hashable, Sendable {
  case consent(file: String?, owner: TreePath?)
  case sharedFolder(file: String?)
  case otherNames(file: String?)
  case unchecked(file: String?)
  case tooLarge
  case notAPerson(TreePath)
  case manager
  case notShared
  case root
  case grantOnDirectory

  var sentence: String {
    switch self {
    case .consent(let file, let owner):
      "\(Self.subject(file)) belongs to \(owner?.description ?? "another user"), and sharing it needs consent; "
        + "let its owner move it into the shared folder, share a copy instead, or ask the owner of /."
    case .sharedFolder(let file):
      "\(Self.subject(file)) is a shared folder; ask the manager of the share around it to do this, or copy the files."
    case .otherNames(let file):
      "\(Self.subject(file)) would have names both inside and outside a shared folder; copy it, or ask the manager."
    case .unchecked(let file):
      "\(Self.subject(file)) is a credential, or is delegated or key-isolated; ask the owner of / to do this."
    case .tooLarge: "The folder is too large to check the owners of its files; move it in parts, or ask the owner of /."
    case .notAPerson(let path):
      "The path \(path) belongs to no known user; 'btrpc user list' shows the users, whose devices share their role."
    case .manager:
      "A share needs a manager who can write; the owner of / can choose another with 'btrpc share add --manager'."
    case .notShared: "This is not a shared folder; 'btrpc share list' shows the shared folders."
    case .root: "The root directory cannot be shared; share a folder in it."
    case .grantOnDirectory:
      "A grant on a directory has no effect in a shared folder; use 'btrpc share add'. A shared subfolder has only its "
        + "own members, so also name the present ones, whom 'btrpc access' shows."
    }
  }

  var metadata: [String: String] {
    let values: [String: String?] =
      switch self {
      case .consent(let file, let owner): ["cause": "CONSENT", "file": file, "owner": owner?.description]
      case .sharedFolder(let file): ["cause": "SHARED_FOLDER", "file": file]
      case .otherNames(let file): ["cause": "OTHER_NAMES", "file": file]
      case .unchecked(let file): ["cause": "UNCHECKED", "file": file]
      case .tooLarge: ["cause": "SIZE"]
      case .notAPerson(let path): ["cause": "NOT_A_PERSON", "person": path.description]
      case .manager: ["cause": "MANAGER"]
      case .notShared: ["cause": "NOT_SHARED"]
      case .root: ["cause": "ROOT"]
      case .grantOnDirectory: ["cause": "GRANT"]
      }
    return values.compactMapValues { $0 }
  }

  private static func subject(_ file: String?) -> String {
    file.map { "The item \($0)" } ?? "An item in the folder"
  }
}
