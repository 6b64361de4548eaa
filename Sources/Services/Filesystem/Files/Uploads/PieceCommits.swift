// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// Builds and performs the commits that append pieces to the nameless inode of one upload.
///
/// Each commit requires the exact record before it. So a stored record that was signed here proves that all pieces up
/// to its size are stored, even if their answers were lost.
final class PieceCommits: Sendable {
  struct Piece: Sendable {
    /// The content up to the end of this piece, with the blocks of this piece only.
    let change: FileContentIO.ChangedContent
    let room: RoomRequest
  }

  struct SignedCommit: Sendable {
    let edit: Edit
    /// The record after the commit, apart from its signatures.
    let record: InodeRecord?
  }

  /// Far more than the records whose outcome can be unknown at one time.
  private static let signedDigestsMax: Int = 256

  let filesystem: Filesystem
  let progress: UploadProgress?
  let volume: any Volume
  private let file: FileID
  private let directory: FileID
  private let owner: TreePath?
  private let request: OperationContext
  private let signedDigests: Mutex<[Digest32]> = Mutex([])

  init(_ upload: Upload) {
    self.filesystem = upload.filesystem
    self.progress = upload.progress
    self.volume = upload.volume
    self.file = upload.fileID
    self.directory = upload.parent.fileID
    self.owner = upload.pieceOwner
    self.request = upload.request
  }

  var plan: BulkPlan { self.filesystem.pacing.plan(for: self.volume) }

  /// Signs one commit for consecutive pieces.
  ///
  /// - Parameter base: the record before them, which may not be stored yet; nil at the beginning of the file.
  func sign(_ pieces: [Piece], after base: InodeRecord?) throws(FilesystemError) -> SignedCommit {
    guard var change = pieces.last?.change else { throw .sector(.internalFault("pieces")) }
    change.blocks = pieces.reduce(into: Commit.Blocks()) { blocks, piece in
      blocks.runs += piece.change.blocks.runs
      blocks.nodes.merge(piece.change.blocks.nodes) { $1 }
    }
    var edit = Edit(self.filesystem, caller: self.request.caller)
    if let base {
      var draft = Edit.RecordDraft(base)
      edit.setContent(of: &draft, to: change)
      edit.put(draft)
    } else {
      let writer: TreePath = try self.request.writingPrincipal()
      try Self.createNamelessInode(
        self.file, in: self.directory, owner: self.owner ?? writer, change: change,
        operation: self.request.operation, isResumable: self.progress != nil, &edit)
    }
    if let base { edit.conditions = [.init(self.file, base.version, acceptanceDigest: base.acceptanceDigest)] }
    let records: [InodeRecord] = try edit.sign().records
    let digests: [Digest32] = records.map(\.acceptanceDigest)
    self.signedDigests.withLock { $0 = $0.suffix(Self.signedDigestsMax) + digests }
    return SignedCommit(edit: edit, record: records.first)
  }

  /// Returns the new record; nil after a conflict.
  ///
  /// - Parameter room: the items in the trash that the commit may displace.
  func perform(
    _ signed: SignedCommit, room: RoomRequest = RoomRequest(writer: nil, reach: .nothing)
  ) async throws(FilesystemError) -> InodeRecord? {
    var edit: Edit = signed.edit
    edit.roomRequest = room
    return try await self.filesystem.commit(&edit)?[self.file]
  }

  /// Stores one piece, unless an earlier attempt has stored it. Returns a record that includes the piece.
  ///
  /// - Parameter base: a stored record that includes all earlier pieces.
  func store(_ piece: Piece, after base: InodeRecord?) async throws(FilesystemError) -> InodeRecord {
    let size: UInt64 = piece.change.content.size
    if let base, base.content.part.size >= size { return base }
    let signed: SignedCommit = try self.sign([piece], after: base)
    return try await Retry.whileUnreachable { () async throws(FilesystemError) -> InodeRecord in
      var failure: FilesystemError = .contended
      do throws(FilesystemError) {
        if let record = try await self.perform(signed, room: piece.room) { return record }
      } catch {
        guard case .sector(.leadershipLost) = error else { throw error }
        failure = error
      }
      ReadConfirmation.requireNewConfirmation()
      let newest = try await Call.worker(forwarding: .commitsAndWaitsForLeader) {
        () async throws(FilesystemError) in try await self.filesystem.newestRecord(self.file)
      }
      guard let newest, self.signedDigests.withLock({ $0.contains(newest.acceptanceDigest) }) else { throw failure }
      // The conflict was with an earlier attempt that is still in flight, or has failed since.
      guard newest.content.part.size >= size else { throw .sector(.busy) }
      return newest
    }
  }

  /// Creates an inode without a name, marked as pending.
  private static func createNamelessInode(
    _ file: FileID, in directory: FileID, owner: TreePath, change: FileContentIO.ChangedContent,
    operation: OperationID?, isResumable: Bool = false, _ edit: inout Edit
  ) throws(FilesystemError) {
    let acting = edit.actingFor
    var content = change.content
    content.actingFor = acting
    // Only the owner has access until the file gets its name.
    var attributes = AttributesPart(
      fileID: file, version: 1, type: .file,
      rules: AccessRules(owner: owner, group: .root, mode: Mode(truncating: 0o600)),
      changed: edit.time, created: edit.time)
    attributes.actingFor = acting
    var links = LinksPart(fileID: file, version: 1, count: 0, parents: [])
    links.pending = PendingMark(directory: directory, operation: operation, since: edit.time, isUploading: true)
    links.pending?.isResumable = isResumable
    links.actingFor = acting
    var draft = Edit.RecordDraft(new: file, content: content, attributes: attributes, links: links)
    draft.blocks = change.blocks
    edit.put(draft)
  }
}
