// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import GRPCProtobuf
internal import Transport
package import SectorStore
package import Trust

extension FormatLevel {
  /// The first level that allows shared folders and devices.
  package static let shares: FormatLevel = .requestDigests
}

/// The reason why a domain cannot have shared folders and devices yet.
package struct SharingRefusal: Hashable, Sendable {
  package enum Cause: String, Hashable, Sendable {
    case formatLevel = "FORMAT_LEVEL"
    case tooOld = "TOO_OLD"
    case unreachable = "UNREACHABLE"
  }

  private static let processesMax: Int = 16

  package let cause: Cause
  /// The directory of the processes.
  package let directory: TreePath
  package let processes: [TreePath]

  package init(_ cause: Cause, directory: TreePath, processes: [TreePath]) {
    self.cause = cause
    self.directory = directory
    self.processes = Array(processes.sorted().prefix(Self.processesMax))
  }

  /// Reads the refusal of another process; nil if it is malformed.
  package init?(metadata: [String: String]) {
    guard let cause = Cause(rawValue: metadata["cause"] ?? ""),
      let directory = try? TreePath(parsing: metadata["directory"] ?? "")
    else { return nil }
    let paths = (metadata["processes"] ?? "").split(separator: ",").compactMap { try? TreePath(parsing: String($0)) }
    self.init(cause, directory: directory, processes: paths)
  }

  var status: GoogleRPCStatus {
    let paths: [String] = self.processes.map(\.description)
    let names: String = paths.isEmpty ? "the nodes of \(self.directory)" : paths.joined(separator: ", ")
    let option: String = self.directory.isRoot ? "" : " --path \(self.directory)"
    let text: String =
      switch self.cause {
      case .formatLevel:
        "Shared folders and devices need format level 3 at \(names). The owner can raise it with 'btrpc cluster "
          + "raise-format\(option)', after upgrading earlier releases."
      case .tooOld:
        "Shared folders and devices need a later release at \(names). Upgrade the node, or remove it with 'btrpc "
          + "node remove'."
      case .unreachable:
        "The first shared folder or device needs an answer from every node, and none came from \(names). Start "
          + "the node, or remove it with 'btrpc node remove'."
      }
    return .init(
      .failedPrecondition, text, reason: "SHARING_REFUSED",
      ["cause": self.cause.rawValue, "directory": "\(self.directory)", "processes": paths.joined(separator: ",")])
  }
}
