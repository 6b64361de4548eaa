// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import SwiftProtobuf
import Testing
import Transport
import Trust

/// Attempts to make the filesystem service's calls.
enum Files {
  // MARK: Reading

  static func stat(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_StatRequest.with { $0.path = path }) }
  }

  static func list(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_ListRequest.with { $0.path = path }) }
  }

  static func findEntries(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_FindEntriesRequest.with { ($0.path, $0.subject) = (path, .credentials) }) }
  }

  /// Watches for a moment.
  static func watch(_ path: String) -> Attempt {
    {
      try await $0.ask(
        Blocktree_V1_WatchRequest.with {
          $0.path = path
          $0.waitMs = 1
        })
    }
  }

  static func read(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_ReadRequest.with { $0.path = path }) }
  }

  static func readLink(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_ReadSymbolicLinkRequest.with { $0.path = path }) }
  }

  static func room(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_StatFilesystemRequest.with { $0.path = path }) }
  }

  // MARK: Changing names

  /// Whether a path exists, as the owner of the directory sees it.
  private static func isThere(_ path: String, _ visit: Visit) async throws -> Bool {
    try await visit.domain.directoryOwner.exists(path)
  }

  /// Creates something at a new path.
  private static func making(_ request: @escaping @Sendable (String) -> any Message) -> Attempt {
    { visit in
      let path = visit.domain.newName(in: "/shop")
      return try await visit.ask(request(path)).changing { try await Self.isThere(path, visit) }
    }
  }

  static let makeDirectory = making { path in Blocktree_V1_MakeDirectoryRequest.with { $0.path = path } }
  static let makeLink = making { path in
    Blocktree_V1_MakeSymbolicLinkRequest.with {
      $0.path = path
      $0.target = "/drop"
    }
  }

  /// Adds a name in a directory that all may write. An additional name keeps a file from being removed.
  static let makeOtherName: Attempt = { visit in
    let (file, name) = (try await visit.file(), visit.domain.newName(in: "/drop"))
    return try await visit.ask(
      Blocktree_V1_MakeLinkRequest.with {
        $0.existing = file
        $0.path = name
      }
    ).changing { try await Self.isThere(name, visit) }
  }

  static let rename: Attempt = { visit in
    let (file, name) = (try await visit.file(), visit.domain.newName(in: "/drop"))
    return try await visit.ask(
      Blocktree_V1_RenameRequest.with {
        $0.from = file
        $0.to = name
      }
    ).changing {
      let isMoved = try await Self.isThere(name, visit)
      let isLeft = try await !Self.isThere(file, visit)
      return isMoved || isLeft
    }
  }

  static let remove: Attempt = { visit in
    let file = try await visit.file()
    return try await visit.ask(Blocktree_V1_RemoveRequest.with { $0.path = file })
      .changing { try await !Self.isThere(file, visit) }
  }

  /// Removes a user's credential, and with it all that the user may do.
  static let removeCredential: Attempt = { visit in
    let person = try await visit.subject(in: "/drop") { path in
      let file = try visit.domain.newCredential(at: path)
      try await visit.domain.add(file)
    }
    return try await visit.ask(Blocktree_V1_RemoveRequest.with { ($0.path, $0.kind) = (person, .credential) })
      .changing { try await !Self.isThere(person, visit) }
  }

  // MARK: Changing files

  /// Changes a file that the owner of the directory has made.
  private static func changing(
    in directory: String = "/shop", mode: FileMode = 0o644, _ request: @escaping @Sendable (String) -> any Message
  ) -> Attempt {
    { visit in
      let file = try await visit.file(in: directory, mode: mode)
      let before = try await visit.domain.directoryOwner.stat(file)
      return try await visit.ask(request(file))
        .changing { try await visit.domain.directoryOwner.stat(file) != before }
    }
  }

  private static let writeRequest: @Sendable (String) -> any Message = { file in
    Blocktree_V1_WriteRequest.with {
      $0.header.path = file
      $0.header.writeMode = .replace
      $0.data = Data("changed".utf8)
    }
  }
  private static let truncateRequest: @Sendable (String) -> any Message = { file in
    Blocktree_V1_TruncateRequest.with { $0.path = file }
  }
  private static let timesRequest: @Sendable (String) -> any Message = { file in
    Blocktree_V1_SetAttributesRequest.with {
      $0.path = file
      $0.modifiedNs = 5
    }
  }
  private static let attributeRequest: @Sendable (String) -> any Message = { file in
    Blocktree_V1_ChangeExtendedAttributeRequest.with {
      $0.path = file
      $0.change = .set
      $0.attribute.name = "user.note"
    }
  }

  static let write = changing(writeRequest)
  static let truncate = changing(truncateRequest)
  static let setTimes = changing(timesRequest)
  static let setSharedTimes = changing(mode: 0o666, timesRequest)
  /// Files that all may write by their modes, in a directory that only some may enter.
  static let writeShared = changing(in: "/safe", mode: 0o666, writeRequest)
  static let truncateShared = changing(in: "/safe", mode: 0o666, truncateRequest)
  static let setTimesInClosed = changing(in: "/safe", mode: 0o666, timesRequest)
  static let changeSharedAttribute = changing(in: "/safe", mode: 0o666, attributeRequest)

  /// A file with mode 0000 that belongs to the caller, in a closed directory.
  private static func ownClosedFile(_ visit: Visit) async throws -> String {
    let file = visit.domain.newName(in: "/safe")
    try await visit.domain.directoryOwner.write(Array("text".utf8), to: file)
    try await visit.domain.rootOwner.setAttributes(file, AttributeChanges(mode: 0, owner: visit.identity?.path))
    return file
  }

  static let statOwn: Attempt = { visit in
    let file = try await Self.ownClosedFile(visit)
    return try await visit.ask(Blocktree_V1_StatRequest.with { $0.path = file })
  }

  static let setOwnMode: Attempt = { visit in
    let file = try await Self.ownClosedFile(visit)
    return try await visit.ask(
      Blocktree_V1_SetAttributesRequest.with {
        $0.path = file
        $0.mode = 0o600
      }
    ).changing { try await visit.domain.rootOwner.stat(file).mode == 0o600 }
  }

  static let setMode = changing { file in
    Blocktree_V1_SetAttributesRequest.with {
      $0.path = file
      $0.mode = 0o666
    }
  }
  static let changeAttribute = changing(attributeRequest)
  static let setOwner = changing { file in
    Blocktree_V1_SetAttributesRequest.with {
      $0.path = file
      $0.owner = "/ann"
    }
  }
  static let grant = changing { file in
    Blocktree_V1_GrantRequest.with {
      $0.path = file
      $0.principal = "/ann"
      $0.permission = 6
    }
  }
  static let rekey = changing { file in Blocktree_V1_RekeyRequest.with { $0.path = file } }

  /// Creates a file in a directory that only some may enter.
  static func writeInClosed(isHeld: Bool) -> Attempt {
    { visit in
      let path = visit.domain.newName(in: "/safe")
      return try await visit.ask(
        Blocktree_V1_WriteRequest.with {
          $0.header.path = path
          ($0.header.writeMode, $0.header.isHeld) = (.create, isHeld)
          $0.data = Data("new".utf8)
        }
      ).changing { try await Self.isThere(path, visit) }
    }
  }

  // MARK: Keys

  /// A directory that belongs to the owner, and whose key `/kim` has, too.
  private static func sharedDirectory(_ visit: Visit) async throws -> String {
    try await visit.subject { path in
      try await visit.domain.directoryOwner.makeDirectory(path)
      try await visit.domain.rootOwner.grant(path, to: "/kim", permission: 5, withKey: true)
    }
  }

  private static func changingKeys(_ request: @escaping @Sendable (String) -> any Message) -> Attempt {
    { visit in
      let directory = try await Self.sharedDirectory(visit)
      let before = try await visit.domain.directoryOwner.stat(directory)
      return try await visit.ask(request(directory))
        .changing { try await visit.domain.directoryOwner.stat(directory) != before }
    }
  }

  static let grantKey = changingKeys { directory in
    Blocktree_V1_GrantRequest.with {
      $0.path = directory
      $0.principal = "/ann"
      $0.permission = 5
      $0.withKey = true
    }
  }
  static let revoke = changingKeys { directory in
    Blocktree_V1_RevokeRequest.with {
      $0.path = directory
      $0.principal = "/kim"
    }
  }
  static let cutOff = changingKeys { directory in
    Blocktree_V1_CutOffRequest.with {
      $0.path = directory
      $0.isCutOff = true
    }
  }

  static let listShares: Attempt = { try await $0.ask(Blocktree_V1_ListSharesRequest()) }

  static func tasks(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_ListTasksRequest.with { $0.path = path }) }
  }

  static func drain(_ path: String) -> Attempt {
    { visit in
      let before = try await visit.domain.directoryOwner.stat(path).servedByGeneration
      return try await visit.ask(Blocktree_V1_DrainRequest.with { $0.path = path })
        .changing { try await visit.domain.directoryOwner.stat(path).servedByGeneration != before }
    }
  }

  static func readAttributes(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_ReadExtendedAttributesRequest.with { $0.path = path }) }
  }

  // MARK: Open files

  static func open(_ path: String, writes: Bool = false) -> Attempt {
    { visit in
      try await visit.ask(
        Blocktree_V1_OpenFileRequest.with {
          $0.path = path
          $0.writes = writes
        })
    }
  }

  static let openNew: Attempt = { visit in
    let path = visit.domain.newName(in: "/shop")
    return try await visit.ask(
      Blocktree_V1_OpenFileRequest.with {
        $0.path = path
        $0.writes = true
        $0.creates = true
        $0.exclusive = true
      }
    ).changing { try await Self.isThere(path, visit) }
  }

  /// Uses a file that the owner has open, by the address that only the owner was told.
  private static func usingOpenFile(_ request: @escaping @Sendable (String) -> any Message) -> Attempt {
    { visit in
      let address = try await visit.domain.withConnection(to: .front, as: .directoryOwner) { connection in
        try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
          .openFile(.with { $0.path = "/shop/diary" }).openFile
      }
      return try await visit.ask(request(address))
    }
  }

  static let statOpenFile = usingOpenFile { address in Blocktree_V1_StatRequest.with { $0.openFile = address } }
  static let readOpenFile = usingOpenFile { address in Blocktree_V1_ReadRequest.with { $0.openFile = address } }
  static let setModeOfOpenFile = usingOpenFile { address in
    Blocktree_V1_SetAttributesRequest.with {
      $0.openFile = address
      $0.mode = 0o600
    }
  }
  static let readAttributesOfOpenFile = usingOpenFile { address in
    Blocktree_V1_ReadExtendedAttributesRequest.with { $0.openFile = address }
  }
  static let changeAttributeOfOpenFile = usingOpenFile { address in
    Blocktree_V1_ChangeExtendedAttributeRequest.with {
      $0.openFile = address
      $0.change = .set
      $0.attribute.name = "user.note"
    }
  }
  static let keepFile = usingOpenFile { address in Blocktree_V1_KeepFilesRequest.with { $0.openFiles = [address] } }
  static let closeFile = usingOpenFile { address in Blocktree_V1_CloseFilesRequest.with { $0.openFiles = [address] } }
  static let findLock = usingOpenFile { address in
    Blocktree_V1_FindFileLockRequest.with {
      $0.openFile = address
      $0.kind = .exclusive
    }
  }
  static let lockFile = usingOpenFile { address in
    Blocktree_V1_LockFileRequest.with {
      $0.openFile = address
      $0.kind = .shared
    }
  }

  // MARK: Sessions and credentials

  static let openSession: Attempt = { try await $0.ask(Blocktree_V1_FilesystemServiceOpenSessionRequest()) }

  /// Cancels an operation of the directory's owner.
  static let upload: Attempt = { visit in
    // Anonymous callers get no session.
    let session = try? await visit.domain.withConnection(to: visit.door, as: visit.party) { connection in
      try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).openSession(.init()).session
    }
    let attempt = changing { file in
      Blocktree_V1_UploadRequest.with {
        ($0.header.path, $0.header.writeMode, $0.totalByteCount) = (file, .replace, 0)
        ($0.header.operation.session, $0.header.operation.sequence) = (session ?? Data(count: 16), 1)
      }
    }
    return try await attempt(visit)
  }

  static func copy(_ source: String) -> Attempt {
    { visit in
      let name = visit.domain.newName(in: "/drop")
      return try await visit.ask(
        Blocktree_V1_CopyRequest.with { ($0.source, $0.header.path, $0.header.writeMode) = (source, name, .create) }
      ).changing { try await Self.isThere(name, visit) }
    }
  }

  static let copyOver: Attempt = changing { file in
    Blocktree_V1_CopyRequest.with { ($0.source, $0.header.path, $0.header.writeMode) = ("/shop/list", file, .replace) }
  }

  static let cancelUpload: Attempt = { visit in
    let path = try await visit.file()
    let file = try await visit.domain.fileID(of: path)
    let token = [file.generation, file.inode, 0, 0, 0, 0].flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
    let outcome = try await visit.ask(
      Blocktree_V1_CancelUploadRequest.with { ($0.path, $0.resumeToken) = (path, Data(token)) })
    _ = try await visit.domain.directoryOwner.stat(path)
    return outcome
  }

  static let cancelOperation: Attempt = { visit in
    let session = try await visit.domain.withConnection(to: visit.door, as: .directoryOwner) { connection in
      try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).openSession(.init()).session
    }
    return try await visit.ask(
      Blocktree_V1_CancelOperationRequest.with { ($0.cancelled.session, $0.cancelled.sequence) = (session, 1) })
  }

  /// Opens the stream without an operation. Each operation on it is tested together with its call.
  static let session: Attempt = { try await $0.ask(Blocktree_V1_FilesystemServiceSessionRequest()) }

  /// Adds a new user, whom an authority above has certified.
  static let addPerson: Attempt = { visit in
    let path = visit.domain.newName(in: "/shop")
    let file = try visit.domain.newCredential(at: path)
    return try await visit.ask(Blocktree_V1_AddCredentialRequest.with { $0.credential = Data(file.bytes) })
      .changing { try await Self.isThere(path, visit) }
  }

  /// Adds the same file that was removed. Any caller may have kept a copy.
  static let addRemoved: Attempt = { visit in
    try await visit.ask(Blocktree_V1_AddCredentialRequest.with { $0.credential = Data(visit.domain.removedCredential) })
      .changing { try await visit.domain.rootOwner.exists("/rex") }
  }
}
