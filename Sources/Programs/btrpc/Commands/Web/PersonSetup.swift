// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trees

/// The steps that remain until a person exists and has a private folder.
struct PersonSetup {
  private enum FolderState {
    case missing
    /// An interrupted command has made the folder, but has not given it to the person.
    case unassigned
    case ready
  }

  private let client: Client
  private let folder: PrivateFolder
  private let folderState: FolderState
  private let isNew: Bool

  /// Changes nothing. Fails if another file has the name of the folder.
  ///
  /// - Parameter resumes: whether an earlier setup of this person was interrupted.
  init(_ person: String, isNew: Bool, resumes: Bool, _ client: Client) async throws {
    let folder: PrivateFolder = PrivateFolder(person: person)
    self.folderState = try await Self.state(of: folder, resumes: resumes && !isNew, client)
    (self.client, self.folder, self.isNew) = (client, folder, isNew)
  }

  /// Nil if the name is free.
  static func file(at path: String, _ client: Client) async throws -> FileInfo? {
    do {
      return try await client.stat(path, followsLink: false)
    } catch let error as BlocktreeError where error.reason == .notFound {
      return nil
    }
  }

  private static func state(of folder: PrivateFolder, resumes: Bool, _ client: Client) async throws -> FolderState {
    guard let info = try await self.file(at: folder.path, client) else { return .missing }
    if info.type == .directory, info.owner.utf8.elementsEqual(folder.person.utf8) { return .ready }
    if resumes, info.type == .directory, info.owner == client.profile.person, info.mode.rawValue & 0o777 == 0o700,
      info.share == nil, info.access.isEmpty, try await client.listPage(folder.path).entries.isEmpty
    {
      return .unassigned
    }
    throw CommandFailure(
      "\(folder.path): this exists, and is not a folder of \(folder.person); move it away, or choose another name")
  }

  func run(allowsFormerPath: Bool) async throws {
    if self.isNew {
      do {
        try await Devices(self.client).addPerson(self.folder.person, refusesFormerPath: !allowsFormerPath)
      } catch let error as BlocktreeError where error.reason == .formerPrincipal {
        throw CommandFailure(
          "\(self.folder.person): this path belonged to a removed user, whose files and permissions a new one would "
            + "inherit; use --create --replace to allow it, or choose another name")
      } catch {
        throw PathFailure(path: self.folder.person, error: error, concernsNewPath: true)
      }
      CommandOutput.printNote("made the user \(self.folder.person)")
    }
    try await withErrorPath(self.folder.path) {
      switch self.folderState {
      case .missing: try await self.folder.make(self.client)
      case .unassigned: try await self.folder.handOver(self.client)
      case .ready: break
      }
    }
  }
}
