// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import Trust

extension Profile {
  /// Throws if the directory already contains a profile. The rest of an interrupted attempt is none: it may have a
  /// credential, but lacks the file that is written last.
  package static func requireNoProfile(_ directory: String) throws(ProfileError) {
    guard !PrivateFiles.exists("\(directory)/\(FileName.description)") else {
      throw ProfileError(directory, .alreadyExists)
    }
  }

  /// Creates a profile with an invitation code. An interrupted attempt can be continued with the same code.
  ///
  /// - Throws: `InvitationError`, `ProfileError`.
  package static func join(with ticket: InvitationTicket, in directory: String) async throws -> JoinPackage {
    try self.requireNoProfile(directory)
    let guest = InvitationJoiner(ticket)
    let introduction = try await guest.introduction()
    guard !introduction.isProcess else { throw InvitationError.otherKind(isProcess: true) }
    let request = try await LocalFile.onThread {
      try self.makeParent(of: directory)
      return try self.makeCredentialRequest(at: directory)
    }
    let package = try await guest.join(introduction, request: request)
    let reached: Process = Process(path: "\(introduction.meetingPoint)", addresses: ["\(ticket.address)"])
    try await LocalFile.onThread { try self.join(package, in: directory, through: reached) }
    await guest.reportJoined(introduction)
    return package
  }

  /// Creates the parent directory if it is missing: some machines have no `~/.config` yet.
  private static func makeParent(of directory: String) throws {
    let parent = directory.split(separator: "/", omittingEmptySubsequences: false).dropLast().joined(separator: "/")
    guard !parent.isEmpty, !PrivateFiles.exists(parent) else { return }
    try FileManager.default.createDirectory(
      atPath: parent, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
  }
}
