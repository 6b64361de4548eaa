// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import GRPCCore
package import GRPCProtobuf
package import Inodes
package import Sectors
package import Transport
package import Trust

/// An error of the filesystem service. Nothing was changed, unless an error of the sector service leaves that open,
/// such as `notServing`.
package enum FilesystemError: Error, Hashable, Sendable {
  /// A path that breaks the rules for paths.
  case invalidPath(PathError)
  /// The file does not exist. Callers without permission to know that get `permissionDenied`.
  case notFound
  /// The name is taken.
  case alreadyExists
  /// The operation needs a directory, and the file is not one.
  case notDirectory
  /// The operation cannot be done to a directory.
  case isDirectory
  /// The directory has entries.
  case notEmpty
  /// The directory has entries, and cannot be moved to the trash with them. Contains the reason.
  case notEmptyForTrash(String)
  /// The caller may not do this, or the file does not exist and the caller may not know that.
  case permissionDenied
  /// The path has too many symbolic links, or a directory would be moved into itself.
  case loop
  /// The two names belong to different generations.
  case crossGeneration
  /// The file has no extended attribute of that name.
  case noSuchAttribute
  /// The operation does not support files of this type.
  case wrongType
  /// The operation would remove, move or change a credential file like an ordinary file.
  case isCredential(CredentialHolder)
  /// The directory cannot move, because a credential is valid only at its path.
  case containsCredential
  /// The operation would rename, replace or link a held file, or wait for its exclusive lock.
  case isHeld
  /// The cluster that would store a held file in this directory could not remove its name.
  case heldFileNotRemovable
  /// This site has not answered whether it can do without its node. The node's credential stays.
  case siteDoesNotAnswer(TreePath)
  /// The node's credential is removed, but this site has not confirmed that the node has left for good.
  case nodeMayStayInSite(TreePath)
  /// A field of the request is malformed. Contains the field's name.
  case invalid(field: String)
  /// The request has two fields that contradict each other.
  case fieldConflicts(String, with: String)
  /// The request has a field without another one that it needs.
  case fieldNeeds(String, other: String)
  /// A path below a base directory is empty, or begins with a slash.
  case notRelative
  /// Two steps of a transaction change one name or file, or one removes the directory of another.
  case stepsOverlap
  /// A transaction would move a file into another share, or under another trash rule.
  case movesBetweenRules
  /// One element of a request is refused.
  indirect case refused(RequestElement, FilesystemError)
  /// A value exceeds a limit.
  case tooLarge(String, limit: Int, found: Int)
  /// A fixed limit of the filesystem is reached. Contains the limit's name.
  case limitReached(String)
  /// The offset or size exceeds the largest possible file.
  case outOfRange
  /// Stored data is missing, or does not match its signatures.
  case dataLoss(FileID, DamagedPart)
  /// A newer release wrote this directory in a format that this release does not know.
  case newerFormat(FileID, format: UInt32)
  /// The file changes too often: every retry met another conflict.
  case contended
  /// A credential that does not verify, or that its issuer was not allowed to issue. Contains the reason.
  case badCredential(String)
  case deviceRefused(DeviceRefusal)
  /// The credential's directory is stored by a cluster that has only storage-only nodes.
  case credentialAtStorageOnlySite
  /// The credential belongs to the root cluster's only member with keys.
  case lastNodeWithKeys
  /// The credential lacks the service `filesystem`, although its key has had it.
  case keyDemoted
  /// A credential that is not newer than the present one at its path. Contains the serial of that one.
  case credentialNotNewer(than: UInt64)
  /// A removed principal had this path until `removed`, in nanoseconds since 1970 UTC.
  case formerPrincipal(removed: Int64)
  /// The move or link would let these principals read the file, who cannot read it now.
  case moreReaders([TreePath])
  /// The request breaks a rule of shared folders.
  case shareRefused(ShareRefusal)
  /// This process has no key for the file or directory.
  case noKey(FileID)
  /// The key is also stored in an entry of this directory, which belongs to another generation, and must be replaced
  /// there. Internal: clients never get this error.
  case keyStandsElsewhere(FileID)
  /// The address belongs to no open file: the file was closed, or its process was restarted.
  case notOpen
  /// The file to be replaced or removed was changed, or is gone.
  case fileChanged
  /// The write names a predecessor that is not the last change made through the open file.
  case outOfOrder
  /// The write ended without its size, or with a wrong one.
  case uploadIncomplete
  /// The messages of a write do not fit together, or do not fit its mode.
  case invalidWrite(WriteFault)
  /// The token cannot continue an upload.
  case uploadGone
  /// The process of the actor that owns the open file cannot be reached.
  case ownerUnreachable
  /// The work was cancelled, or a background task must stop. A client gets this error only if its change was in a batch
  /// of a cancelled call.
  case taskStopped
  /// The file or directory was rekeyed, moved or removed after it was looked up. Look it up again.
  case keyOutdated(FileID)
  /// The edit cannot keep a file before `Displacement` has compared or copied it. Internal: clients never get this
  /// error.
  case trashNotPrepared
  /// The directory cannot be taken back from its cluster. Nothing was done.
  case drainRefused(DrainRefusal)
  /// Other processes serve this path. Nothing was done.
  case redirected(Redirection)
  /// The operation needs the processes of the parent cluster, and none is known or can be reached.
  case parentUnreachable
  /// The operation needs a leader with keys, but this storage-only node leads. Nothing was done.
  case leaderWithoutKeys(TreePath)
  /// The disk is full. Emptying the trash would free some space.
  case diskFull(freeBytes: UInt64, trashBytes: UInt64)
  /// An error of the sector service.
  case sector(SectorError)

  /// The part of a file that is damaged.
  package enum DamagedPart: Hashable, Sendable {
    /// The content. The damaged part begins at this byte.
    case content(offset: UInt64)
    /// The record.
    case record
    /// A directory's entries.
    case entries
    /// The inode: a directory has an entry for it, but the inode does not exist.
    case missing
    /// The key in the entry, after only one of two clusters was restored.
    case key
  }

  /// Whether another change interfered while data was being read. The caller should read everything again.
  var isConflict: Bool {
    switch self {
    case .contended, .sector(.conflict), .sector(.versionGone), .sector(.notFound): true
    default: false
    }
  }

  /// The storage-only node that a `notLeader` error names. It cannot serve calls of the filesystem service.
  var keylessLeader: TreePath? {
    guard case .sector(.notLeader(let leader?)) = self, !leader.mayHost(.filesystem) else { return nil }
    return leader.path
  }

  /// Converts an error of the sector service. Sector indexes become byte offsets.
  init(_ error: SectorError, sectorSize: Int) {
    switch error {
    case .dataLoss(let file?, .block(let level, let index)):
      self = .dataLoss(file, .content(offset: Self.offset(level: level, index: index, sectorSize: sectorSize)))
    case .dataLoss(let file?, .record): self = .dataLoss(file, .record)
    case .permissionDenied: self = .permissionDenied
    default: self = .sector(error)
    }
  }

  /// Converts an error of an integrity check of a file's content.
  init(_ error: IntegrityError, file: FileID, sectorSize: Int) {
    switch error {
    case .sectorMismatch(let index):
      self = .dataLoss(file, .content(offset: Self.offset(level: 0, index: index, sectorSize: sectorSize)))
    case .nodeMismatch(let level, let index), .nodeMissing(let level, let index), .unreferenced(let level, let index):
      self = .dataLoss(file, .content(offset: Self.offset(level: level, index: index, sectorSize: sectorSize)))
    case .malformed, .shapeMismatch, .outOfRange: self = .dataLoss(file, .record)
    }
  }

  /// The offset of the first byte below a tree node.
  private static func offset(level: Int, index: UInt64, sectorSize: Int) -> UInt64 {
    var sectors = index
    for level in stride(from: level, to: 0, by: -1) {
      sectors = sectors.multipliedReportingOverflow(by: TreeShape.childrenPerNode(level: level)).partialValue
    }
    return sectors.multipliedReportingOverflow(by: UInt64(sectorSize)).partialValue
  }
}

extension FilesystemError: StatusConvertible {
  package var status: GoogleRPCStatus {
    switch self {
    case .invalidPath(let rule):
      .init(.invalidArgument, "The path breaks a rule.", reason: "INVALID_PATH", ["rule": rule.rawValue])
    case .notFound: .init(.notFound, "The file does not exist.", reason: "NOT_FOUND")
    case .notOpen: .init(.notFound, "The actor does not exist any more.", reason: "NO_SUCH_ACTOR")
    case .uploadIncomplete: .init(.invalidArgument, WriteFault.incomplete.message, reason: "UPLOAD_INCOMPLETE")
    case .invalidWrite(let fault):
      .init(.invalidArgument, fault.message, reason: "INVALID_REQUEST", ["field": fault.field])
    case .uploadGone:
      .init(
        .failedPrecondition,
        "The upload cannot be continued, as after a drain, a restore, a new key or a lack of space; start it again.",
        reason: "UPLOAD_GONE")
    case .outOfOrder:
      .init(
        .failedPrecondition, "This write must continue the last one, but another write came between.",
        reason: "OUT_OF_ORDER")
    case .fileChanged:
      .init(.failedPrecondition, "The file has changed since it was read, or was removed.", reason: "FILE_CHANGED")
    case .ownerUnreachable:
      .init(.unavailable, "The node of the owner cannot be reached.", reason: "PEER_UNREACHABLE")
    case .alreadyExists: .init(.alreadyExists, "The name is taken.", reason: "ALREADY_EXISTS")
    case .notDirectory: .init(.failedPrecondition, "This is not a directory.", reason: "NOT_DIRECTORY")
    case .isDirectory: .init(.failedPrecondition, "This is a directory.", reason: "IS_DIRECTORY")
    case .notEmpty: .init(.failedPrecondition, "The directory has entries.", reason: "NOT_EMPTY")
    case .notEmptyForTrash(let cause):
      .init(
        .failedPrecondition,
        cause == "CREDENTIALS"
          ? "The directory contains a user or a node; only 'btrpc user remove' and 'btrpc node remove' remove those."
          : "The directory has entries, and cannot be put into the trash as a whole.",
        reason: "NOT_EMPTY", ["trash": cause])
    case .permissionDenied: .init(.permissionDenied, "You may not do this.", reason: "PERMISSION_DENIED")
    case .loop: .init(.failedPrecondition, "The path has a loop, or too many symbolic links.", reason: "LOOP")
    case .crossGeneration:
      .init(
        .failedPrecondition,
        "The change spans two clusters; copy the file instead, or in a site's top directory, work in a subfolder.",
        reason: "CROSS_GENERATION")
    case .wrongType: .init(.failedPrecondition, "The file is of another type.", reason: "WRONG_TYPE")
    case .isCredential(let holder):
      .init(.failedPrecondition, holder.refusalMessage, reason: "WRONG_TYPE", ["cause": "CREDENTIAL"])
    case .containsCredential:
      .init(
        .failedPrecondition,
        "The directory contains a user or a node, whose path cannot change; move the other files singly.",
        reason: "WRONG_TYPE", ["cause": "CONTAINS_CREDENTIAL"])
    case .isHeld:
      .init(
        .failedPrecondition, "A held file cannot be renamed, replaced or linked, or get a second holder.",
        reason: "WRONG_TYPE", ["cause": "HELD"])
    case .heldFileNotRemovable:
      .init(
        .failedPrecondition,
        "No node could remove a held file here after its holder has died; "
          + "work in a subfolder that a cluster with full nodes stores.",
        reason: "CROSS_GENERATION", ["cause": "HELD"])
    case .siteDoesNotAnswer(let site):
      .init(
        .failedPrecondition,
        "The site has not confirmed that it can do without this node, which is not locked out; "
          + "see 'btrpc doctor', or 'btrpc node remove --force' for a stolen node.",
        reason: "SITE_UNCONFIRMED", ["directory": "\(site)", "cause": "NO_ANSWER"])
    case .nodeMayStayInSite(let site):
      .init(
        .failedPrecondition,
        "The node's credential is removed, but its site may still accept it, or need it for a quorum; "
          + "keep it running until 'btrpc cluster status --path' no longer lists it for the site.",
        reason: "SITE_UNCONFIRMED", ["directory": "\(site)", "cause": "STILL_MEMBER"])
    case .noSuchAttribute:
      .init(.notFound, "The file has no such extended attribute.", reason: "NO_SUCH_ATTRIBUTE")
    case .invalid(let field): SectorError.invalid(field: field).status
    case .fieldConflicts(let field, let other):
      .init(
        .invalidArgument, "The fields \(other) and \(field) contradict each other; send only one of them.",
        reason: "INVALID_REQUEST", ["field": field])
    case .fieldNeeds(let field, let other):
      .init(
        .invalidArgument, "The field \(field) is accepted only together with \(other).", reason: "INVALID_REQUEST",
        ["field": field])
    case .notRelative:
      .init(
        .invalidArgument, "The path must be relative to the directory, such as 'a' or 'sub/b'.",
        reason: "INVALID_REQUEST", ["field": "path"])
    case .stepsOverlap:
      .init(
        .invalidArgument, "Two steps change one name or file, or one of the steps removes the directory of another.",
        reason: "INVALID_REQUEST", ["field": "steps"])
    case .movesBetweenRules:
      .init(
        .invalidArgument, "The target of rename_to has another share or trash rule; rename the file singly.",
        reason: "INVALID_REQUEST", ["field": "rename_to"])
    case .refused(let element, let cause): element.naming(in: cause.status)
    case .tooLarge(let what, let limit, let found): SectorError.tooLarge(what, limit: limit, found: found).status
    case .limitReached(let what):
      .init(.resourceExhausted, "A limit is reached: \(what).", reason: "LIMIT_REACHED", ["limit": what])
    case .outOfRange:
      .init(
        .outOfRange,
        "The file would be larger than the maximum.", reason: "OUT_OF_RANGE", ["limit": "\(TreeShape.fileByteCountMax)"]
      )
    case .dataLoss(let file, let part):
      .init(
        .dataLoss, "The stored data is damaged.", reason: "DATA_LOSS",
        part.damageMetadata.merging(["file": "\(file)"]) { first, _ in first })
    case .newerFormat(let file, let format):
      .init(
        .failedPrecondition, "A newer release wrote this directory.", reason: "UNSUPPORTED_VERSION",
        ["file": "\(file)", "format": "\(format)", "limit": "\(DirectoryTree.format)"])
    case .contended, .keyOutdated, .keyStandsElsewhere, .trashNotPrepared:
      .init(
        .aborted, "The file changes too fast; repeat the call.", reason: "BUSY", ["retry_delay_ms": "20"],
        retryAfter: .milliseconds(20))
    case .deviceRefused(let refusal):
      .init(.invalidArgument, refusal.sentence, reason: "INVALID_REQUEST", ["detail": refusal.rawValue])
    case .badCredential(let why):
      .init(.invalidArgument, "The credential is refused: \(why).", reason: "BAD_SIGNATURE", ["detail": why])
    case .credentialAtStorageOnlySite:
      .init(
        .invalidArgument,
        "A subdirectory of a storage-only site cannot contain users or nodes; add them in the site's top directory.",
        reason: "INVALID_REQUEST", ["field": "credential"])
    case .keyDemoted:
      .init(
        .invalidArgument,
        "A key that has had the service 'filesystem' cannot lose it; join from an empty node directory, with new keys.",
        reason: "INVALID_REQUEST", ["field": "credential", "detail": "DEMOTED_KEY"])
    case .lastNodeWithKeys:
      .init(
        .failedPrecondition, "The domain would be left with only storage-only nodes.", reason: "LAST_PROCESS",
        ["cause": "keys"])
    case .credentialNotNewer(let present):
      .init(
        .invalidArgument, "The credential is refused: it is not newer than the present one.", reason: "BAD_SIGNATURE",
        ["detail": "OLD_SERIAL", "serial": "\(present)"])
    case .formerPrincipal(let removed):
      .init(
        .failedPrecondition, "This path belonged to a removed user, node or program.", reason: "FORMER_PRINCIPAL",
        ["removed_ns": "\(removed)"])
    case .moreReaders(let readers):
      .init(
        .failedPrecondition,
        "More users have the key of the new directory, and could read the file.", reason: "MORE_READERS",
        ["readers": readers.prefix(16).map(\.description).joined(separator: ",")])
    case .shareRefused(let cause): .init(.failedPrecondition, cause.sentence, reason: "SHARE_REFUSED", cause.metadata)
    case .noKey(let file):
      .init(
        .failedPrecondition, "This node does not have the key.", reason: "NO_KEY", ["file": "\(file)"])
    case .drainRefused(let cause):
      .init(
        .failedPrecondition, "The directory cannot be taken back from its cluster: \(cause.sentence).",
        reason: "DRAIN_REFUSED", cause.metadata)
    case .redirected(let redirection):
      .init(
        .failedPrecondition, "Other nodes answer for this path.", reason: "REDIRECTED", redirection.metadata)
    case .parentUnreachable:
      .init(
        .unavailable, "The parent cluster cannot be reached.", reason: "PARENT_UNREACHABLE",
        retryAfter: .seconds(1))
    case .diskFull(let freeBytes, let trashBytes):
      .init(
        .resourceExhausted, "The disk is full, with \(trashBytes) bytes in the trash.",
        reason: "NO_SPACE",
        ["retry_delay_ms": "5000", "free_bytes": "\(freeBytes)", "trash_bytes": "\(trashBytes)"],
        retryAfter: .seconds(5))
    case .taskStopped: .init(.unavailable, "The work was stopped.", reason: "NOT_SERVING")
    case .leaderWithoutKeys(let leader):
      .init(
        .failedPrecondition,
        "This needs a leader with keys, but a storage-only node leads; choose another with 'btrpc cluster transfer'.",
        reason: "LEADER_WITHOUT_KEYS", ["leader": "\(leader)"])
    // The leader was elected during the call. This node forwards the client's retry.
    case .sector where self.keylessLeader != nil: SectorError.notLeader(nil).status
    case .sector(let error): error.status
    }
  }
}

extension FilesystemError.DamagedPart {
  var damageMetadata: [String: String] {
    switch self {
    case .content(let offset): ["part": "content", "offset": "\(offset)"]
    case .record: ["part": "record"]
    case .entries: ["part": "entries"]
    case .missing: ["part": "inode"]
    case .key: ["part": "key"]
    }
  }
}

/// Why a credential or a grant contradicts the rules for devices.
package enum DeviceRefusal: String, Hashable, Sendable {
  case noPerson = "NO_PERSON"
  case otherRole = "OTHER_ROLE"
  case permissionForDevice = "PERMISSION_FOR_DEVICE"
  case keyForLogin = "KEY_FOR_LOGIN"

  var sentence: String {
    switch self {
    case .noPerson: "The device's user does not exist, or has other keys; see 'btrpc user list'."
    case .otherRole:
      "A user, a device and a login cannot replace one another; name a device with --device, or remove it first."
    case .permissionForDevice:
      "A device has the permissions of its user, and can only get a key to read; grant this to the user."
    case .keyForLogin: "A login cannot hold keys; grant the permission to its user."
    }
  }
}
