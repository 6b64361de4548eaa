// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// An error, and the path that it concerns.
package struct PathFailure: Error {
  /// Nil if the error concerns something else, such as a method or an id.
  package let path: String?
  /// The subject of the error's text. It can name more than the path.
  package let label: String
  package let error: any Error
  /// Whether the path was to be created. Then "not found" refers to its parent directory.
  package let concernsNewPath: Bool

  package init(path: String?, label: String? = nil, error: any Error, concernsNewPath: Bool = false) {
    (self.path, self.label, self.error, self.concernsNewPath) = (path, label ?? path ?? "", error, concernsNewPath)
  }

  /// Adds a path to an error that does not name one itself.
  package static func naming(_ path: String?, in error: any Error, isNew: Bool) -> any Error {
    guard let path, !(error is PathFailure || error is CommandFailure || error is TrashError) else { return error }
    return PathFailure(path: path, error: error, concernsNewPath: isNew)
  }

  /// An error without the paths that were added to it.
  package static func cause(of error: any Error) -> any Error {
    (error as? Self).map { self.cause(of: $0.error) } ?? error
  }
}

/// An error that this program itself has detected.
package struct CommandFailure: Error {
  package let explanation: Explanation
  /// The file that the explanation names, for programs that read errors.
  package private(set) var path: String?

  /// - Parameter remedy: advice that needs the command line, for an error that the web page can show, too.
  package init(_ fact: String, remedy: String? = nil) { self.explanation = Explanation(fact, remedy: remedy) }

  package init(about path: RemotePath, _ fact: String, remedy: String? = nil) {
    self.init("\(path): \(fact)", remedy: remedy)
    self.path = path.text
  }

  package var message: String { self.explanation.description }
}

/// Runs `body`, and adds the path to its errors.
package func withErrorPath<Result>(
  _ path: String?, label: String? = nil, isNew: Bool = false, _ body: () async throws -> Result
) async throws -> Result {
  do {
    return try await body()
  } catch let error as BlocktreeError where error.reason != .localFile {
    throw PathFailure(path: path, label: label, error: error, concernsNewPath: isNew)
  }
}

/// Describes an error and its remedy in one line.
package enum ErrorText {
  /// The text, with invisible characters escaped.
  ///
  /// - Parameters:
  ///   - path: the file that the error concerns, unless the error names one itself.
  ///   - isNew: whether the operation was to create it.
  package static func sentence(for error: any Error, about path: String? = nil, isNew: Bool = false) -> String {
    Terminal.escaped(self.text(for: PathFailure.naming(path, in: error, isNew: isNew)))
  }

  package static func text(for error: any Error) -> String { self.explanation(of: error).description }

  package static func explanation(of error: any Error) -> Explanation {
    switch error {
    case let failure as PathFailure
    where failure.concernsNewPath && (failure.error as? BlocktreeError)?.reason == .notFound:
      Explanation("\(failure.label): its parent directory does not exist", remedy: "'btrpc mkdir -p' creates it")
    case let failure as PathFailure: self.explanation(of: failure.error).about(failure.label)
    case let failure as CommandFailure: failure.explanation
    case let error as BlocktreeError: error.explanation ?? self.withRemedy(error) ?? Explanation(self.text(for: error))
    case let error as TrashError: TrashText.explanation(of: error)
    case is TreeRemoval.DelegatedDirectory:
      Explanation("it has a cluster of its own", remedy: "run 'btrpc node drain' first")
    case is CancellationError: "interrupted"
    default: "\(error)"
    }
  }

  /// The errors with a remedy that the web page must leave out. It has texts of its own for the others.
  private static func withRemedy(_ error: BlocktreeError) -> Explanation? {
    switch error.reason {
    case .notFound where error.metadata["backup"] != nil:
      Explanation(
        "the backup \(error.metadata["backup"] ?? "") does not have it",
        remedy: "to find one that does, use 'btrpc backup list TARGET PATH --versions'")
    case .moreReaders:
      Explanation(
        "\(error.metadata["readers"] ?? "more users") could read it there, whatever its mode, as they "
          + "have the key of the directory", remedy: "to allow that, its owner can use --accept-readers")
    case .wrongType where error.concernsCredential: self.explanation(inMessage: error.message)
    case .wrongType where error.metadata["cause"] == "HELD", .crossGeneration where error.metadata["cause"] == "HELD":
      self.explanation(inMessage: error.message)
    case .siteUnconfirmed: self.explanation(inMessage: error.message)
    case .formerPrincipal:
      Explanation(
        "this path belonged to a removed user, whose files and permissions a new user would inherit",
        remedy: "use --replace to allow it, or choose another path")
    case .processNeeded where error.metadata["cause"] != "relay":
      Explanation(
        "the cluster needs this node now, as other nodes do not run", remedy: "see 'btrpc cluster status'")
    default: nil
    }
  }

  /// Splits a node's message of the form "Fact; remedy." at its last semicolon, because a path can contain one, too.
  private static func explanation(inMessage message: String) -> Explanation {
    let text: String = message.prefix(1).lowercased() + String(message.dropFirst().dropLast())
    guard let end = text.lastIndex(of: ";") else { return Explanation(text) }
    return Explanation(String(text[..<end]), remedy: String(text[end...].dropFirst(2)))
  }

  private static func text(for error: BlocktreeError) -> String {
    switch error.reason {
    case .notFound: "the file does not exist"
    case .fileChanged: "nothing was written, as the file has changed since it was read; read it again"
    case .versionGone: "the file changed while it was being read; read it again"
    case .alreadyExists: "the name is taken; choose another name, or move the existing file away"
    case .permissionDenied: "permission denied; ask the owner for access, or use another profile"
    case .noSuchService where error.metadata["cause"] == "keys": error.message
    case .noSuchService: "nobody hosts the service there"
    case .noSuchActor: "the actor does not exist any more: it has ended, or its node has restarted"
    case .locked: "\(error.metadata["owner"] ?? "another client") has locked it"
    case .fenced: "the lock was lost; nothing has been written since then"
    case .mailboxFull: "too many messages wait for the service; try again in a moment"
    case .messageExpired: "no answer came in time; the message may have been handled"
    case .actorStopped:
      "the program that hosts the service ended or was cut off before it answered; the message may have been handled"
    case .messageRefused: "the service refused the message\(error.metadata["refusal"].map { ": \($0)" } ?? "")"
    case .notDirectory: "this is not a directory"
    case .isDirectory: "this is a directory"
    case .notEmpty: "the directory is not empty"
    case .loop: "too many symbolic links, or the directory would end up inside itself"
    case .crossGeneration:
      "the change spans two clusters; copy with 'btrpc cp' instead, or in a site's top directory, work in a subfolder"
    case .redirected where error.metadata["rule"] == nil:
      "the nodes of \(error.metadata["directory"] ?? "another directory") answer for this "
        + "(\(error.metadata["processes"] ?? "")); choose one with --address"
    case .redirected:
      "the clusters of the domain redirect to each other in a loop (\(self.details(error))); tell their operators"
    case .parentUnreachable:
      "this needs the nodes of \(error.metadata["directory"] ?? "a parent directory"), which the node cannot "
        + "reach; files further down still work"
    case .delegated:
      "\(error.metadata["directory"] ?? "the directory") has a cluster of its own, and this is its last node; "
        + "see 'btrpc node drain'"
    case .shareRefused: error.message.prefix(1).lowercased() + String(error.message.dropFirst().dropLast())
    case .wrongGeneration: "the file is stored by another cluster; name it by its path"
    case .wrongType: "this cannot be done to a file of this type"
    case .invalidPath: "this is not a valid path: \(self.pathRuleText(error.metadata["rule"]))"
    case .noSpace where error.metadata["trash_bytes"] != nil:
      "the disk of the node is full, with \(Self.sizeOrPlaceholder(error.metadata["trash_bytes"])) in the trash"
        + "\(self.neededSpaceClause(error)); 'btrpc trash empty' makes room"
    case .noSpace: "the disk of the node is full\(self.neededSpaceClause(error)); make room on it, and try again"
    case .limitReached where error.exceededSpaceLimit != nil:
      Self.spaceLimitText(error, trash: "the trash (see 'btrpc trash list')")
    case .limitReached where error.isMoveBetweenSpaceLimits:
      "a directory with more than \(error.metadata["limit"] ?? "4096") files cannot move into or out of a limit on space; "
        + "copy it, and remove the original"
    case .busy: "the node is busy; try again"
    case .dataLoss where error.metadata["backup"] != nil:
      "it is damaged in the backup (\(self.details(error))); choose another one with --at or --id"
    case .dataLoss where error.metadata["part"] == "key":
      "its key does not fit, because only the site or its parent was restored; see 'btrpc doctor'"
    case .dataLoss: "the stored data is damaged (\(self.details(error))); restore it from a copy"
    case .peerUnreachable where error.metadata["dns"] != nil: error.message
    case .peerUnreachable where error.metadata["cause"] == "relay_full":
      "\(error.message); try again, or raise limits.connections at the relay"
    case .peerUnreachable where error.code == .notFound: "\(error.message); 'btrpc node list' shows all nodes"
    case .peerUnreachable where error.metadata["generation"] != nil:
      "the nodes that store this cannot be reached; see 'btrpc doctor'"
    case .peerUnreachable: "\(error.message); is the node running there, and is the address right?"
    case .peerNotTrusted: "\(error.message); does the address belong to a node of this domain?"
    case .notServing where error.isOlderRelease: error.message
    case .notServing where error.isLeftOutByRestore:
      "\(error.metadata["process"] ?? "the node") does not serve, because the restore of "
        + "\(error.metadata["restored"] ?? "its cluster") has left it out; 'btrpc doctor' says how to go on"
    case .notLeader: "the cluster has no leader at the moment; check that most of its nodes run, and try again"
    case .nodeRefused where error.metadata["cause"] == "outdated":
      "\(error.message); use the restored node, or if that was a test restore, delete lives.json in your profile"
    case .nodeRefused: "\(error.message); use another node, or see 'btrpc doctor'"
    case .staleIncarnation:
      "\(error.metadata["process"] ?? "the node") has the data from before a recovery or restore of "
        + "\(error.metadata["restored"] ?? "its cluster"); use the restored node, or if that was a test restore, delete "
        + "lives.json in your profile"
    case .processNeeded where error.metadata["cause"] == "relay":
      "the other members reach each other only through this node; "
        + "first add a member that they can dial, or forward a port to one of them, set its 'advertise', and restart "
        + "it; if this cannot wait, first remove all but one of them, which then serves only its own network"
    case .lastProcess where error.metadata["cause"] == "keys":
      "this is the only member of / that has keys; first add a node that is not storage-only, and wait until it has joined"
    case .lastProcess:
      "this is the only node that stores the domain; add another node first"
    case .operationReused: "another request, or other data, was stored with this operation id; run it again"
    case .operationTooOld, .sessionUnknown: "the result is unknown; check, and run it again if necessary"
    case .credentialRefused where error.metadata["restored"] != nil:
      "the node refuses your credential: it was replaced or removed, or the node has the data from before the restore "
        + "of \(error.metadata["restored"] ?? ""); 'btrpc doctor' tells which"
    case .credentialRefused:
      "the node refuses your credential: it was replaced or removed, or has expired; ask for a new one, unless the "
        + "node's clock is wrong"
    case .noBackups: error.message.hasSuffix(".") ? String(error.message.dropLast()) : error.message
    case .localFile, .profile: error.message
    case .noKey where error.metadata["path"] != nil: error.message
    case .noKey:
      "the nodes there have no key for this: the directory is key-isolated, or has a new key; if you have its key, "
        + "'btrpc get --sealed' reads it"
    case .generationFrozen: "this is being moved to another cluster; try again in a moment"
    case .drainRefused: Self.drainRefusal(error.metadata["cause"], error.metadata["processes"])
    case .backupDamaged:
      "\(error.metadata["path"] ?? "") is not a complete backup: \(BackupFault.sentence(of: error))"
        + (error.metadata["path"]?.split(separator: "/").dropLast(2).last == StoredBackup.piecesFolder[...]
          ? "; 'btnode restore --accept-loss' may recover more" : "")
    default: self.fallback(error)
    }
  }

  private static func sizeOrPlaceholder(_ byteCount: String?) -> String {
    byteCount.flatMap { UInt64($0) }.map { "\(Format.size($0))B" } ?? "something"
  }

  /// Continues a sentence about a full quota or disk with the space that is needed. Empty if that is unknown.
  package static func neededSpaceClause(_ error: BlocktreeError) -> String {
    error.neededByteCount.map { ", and this needs at least \(Format.size($0))B" } ?? ""
  }

  /// Describes a full quota, and how to free space in it, if that can help.
  ///
  /// - Parameter trash: names the trash, and tells the reader where to find it.
  package static func spaceLimitText(_ error: BlocktreeError, trash: String) -> String {
    let (files, remedy): (String, String)
    switch error.exceededSpaceLimit {
    case .owner(let path)?:
      files = "files of \(path)"
      remedy =
        "remove some of them, also from \(trash). Files in folders that \(path) can no longer open still count; ask a "
        + "user with access to remove them, or the domain's owner to raise the limit"
    case .directory(let path)?: (files, remedy) = (path, "remove files there, also from \(trash)")
    case nil: return "a limit on space is reached"
    }
    let limit: String = "the limit of \(Self.sizeOrPlaceholder(error.metadata["limit"])) for \(files)"
    guard let needed = error.neededByteCount, needed > error.metadata["limit"].flatMap({ UInt64($0) }) ?? .max else {
      return "\(limit) is reached\(self.neededSpaceClause(error)); \(remedy)"
    }
    return "\(limit) is too small, because this needs at least \(Format.size(needed))B; store it elsewhere, or ask for "
      + "a higher limit"
  }

  private static func drainRefusal(_ cause: String?, _ processes: String?) -> String {
    switch cause {
    case "NOT_DELEGATED":
      "the directory has no cluster of its own; to remove nodes that are still in it, use 'btrpc node remove'"
    case "NESTED":
      "a directory below it has nodes of its own; drain that directory first, and then remove its nodes with "
        + "'btrpc node remove'; see 'btrpc node list'"
    case "PROCESSES":
      "nodes below it must be removed first: "
        + (processes ?? "").split(separator: ",").map { "'btrpc node remove \(ShellWord.quoted(String($0)))'" }
        .joined(separator: ", ")
    case "NO_KEY":
      "it is key-isolated, so the nodes of its parent directory cannot read it; undo that first, with 'btrpc grant "
        + "--parent'"
    case "HIDDEN_FILES":
      "a restore has hidden files in it, which a drain would leave behind; to bring them back with the root key, "
        + "follow docs/recovery.md#files-are-missing-at-a-site"
    case "SECTOR_SIZE":
      "the cluster above it has another sector size, and cannot take its data over; move its files with 'btrpc mv'"
    case "UNDER_WAY": "it, or a directory below it, is being taken back from its cluster; see 'btrpc tasks'"
    case "FINISHING": "it is about to finish, and cannot be cancelled any more"
    default: "the directory cannot be taken back from its cluster (\(cause ?? "the reason is unknown"))"
    }
  }

  private static func fallback(_ error: BlocktreeError) -> String {
    let details = error.metadata.isEmpty && error.reason == nil ? "" : " (\(self.details(error)))"
    let message = error.message.hasSuffix(".") ? String(error.message.dropLast()) : error.message
    let clause: String =
      message.isEmpty
      ? "the node does not serve this call" : message.prefix(1).lowercased() + String(message.dropFirst())
    return switch error.code {
    case .deadlineExceeded:
      "no answer\(error.metadata["address"].map { " from \($0)" } ?? "") in time; if you asked for a change, "
        + "it may have been made; see --timeout, and 'btrpc cluster status' for failed nodes"
    case .unimplemented where error.metadata["directory"] != nil:
      "\(clause); other nodes cannot be reached; see 'btrpc doctor'"
    case .unimplemented: "\(clause); use another node, or see 'btrpc doctor'"
    case .unavailable: "the node does not answer: \(message)\(details); try again"
    case .internalError, .unknown: "the node failed: \(message)\(details); see its log"
    default: "\(message)\(details)"
    }
  }

  private static func details(_ error: BlocktreeError) -> String {
    let pairs = error.metadata.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }
    return ([error.reason?.rawValue].compactMap { $0 } + pairs).joined(separator: ", ")
  }

  package static let olderReleaseText: String = "it runs an older release; upgrade it"

  /// Why a member did not report its state.
  package static func missingStatusText(for error: BlocktreeError) -> String {
    switch error.code {
    case .deadlineExceeded: "it does not answer"
    case .unimplemented: "it has no store yet"
    case _ where error.isOlderRelease: Self.olderReleaseText
    default: error.message.hasSuffix(".") ? String(error.message.dropLast()) : error.message
    }
  }

  static func pathRuleText(_ rule: String?) -> String {
    switch rule {
    case "empty": "it is empty"
    case "notAbsolute": "it must begin with /"
    case "emptyComponent": "a name in it is empty"
    case "dotComponent": "names . and .. are not allowed"
    case "nul": "it contains a NUL byte"
    case "componentTooLong": "a name in it is longer than 255 bytes"
    case "pathTooLong": "it is longer than 4096 bytes"
    case "notUTF8": "it is not UTF-8"
    case "invalidDomain", "invalidURI": "it is not of the form bt://DOMAIN/PATH"
    case "otherDomain": "it is not in the profile's domain"
    default: rule ?? "it breaks a rule"
    }
  }
}
