// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trees

/// Words errors and notes for a person who cannot run commands, and does not operate the domain.
enum LoginText {
  private static let unavailable: String = "the storage does not answer; try again in a moment"
  private static let delegated: String = "it is stored on machines of its own; ask the server's owner to remove it"

  static func text(for error: any Error) -> String {
    self.replacement(for: error) ?? ErrorText.explanation(of: error).fact
  }

  private static func fact(of error: any Error, remedy: String) -> String {
    "\(ErrorText.explanation(of: error).fact); \(remedy)"
  }

  /// Nil if the facts in the command line's text suit a login.
  private static func replacement(for error: any Error) -> String? {
    switch error {
    case let failure as PathFailure
    where failure.concernsNewPath && (failure.error as? BlocktreeError)?.reason == .notFound:
      "\(failure.label): its parent directory does not exist; create that folder first"
    case let failure as PathFailure: "\(failure.label): \(self.text(for: failure.error))"
    case let error as BlocktreeError: self.replacement(forReasonOf: error)
    case TrashError.nameTaken(let path):
      "\(path): nothing was restored, as the name is taken; rename the current file first"
    case TrashError.parentMissing(let path): "\(path): its parent directory does not exist; restore that first"
    case TrashError.hidden: self.fact(of: error, remedy: "ask the folder's owner")
    case TrashError.removedWithDirectory: self.fact(of: error, remedy: "restore that folder")
    case TrashError.notInTrash, TrashError.unknownID, TrashError.onlyEarlierRemovals, TrashError.nothingRemoved:
      self.fact(of: error, remedy: "open the trash, and choose an item there")
    case TrashError.interrupted(let path, let cause):
      "\(path): only a part was restored: \(self.text(for: cause)); restore it again for the rest"
    case is TreeRemoval.DelegatedDirectory: self.delegated
    default: nil
    }
  }

  private static func replacement(forReasonOf error: BlocktreeError) -> String? {
    switch error.reason {
    case .permissionDenied: "permission denied; ask the owner for access"
    case .credentialRefused: "your login has ended; ask the server's owner for a new one"
    case .noSpace: "the storage is full\(ErrorText.neededSpaceClause(error)); ask the server's owner to free some space"
    case .busy, .generationFrozen: "the storage is busy; try again in a moment"
    case .dataLoss: "the stored data is damaged; ask the server's owner to restore it"
    case .crossGeneration: "the two folders are stored on different machines; copy it instead"
    case .operationReused, .operationTooOld, .sessionUnknown: "the result is unknown; check, and try again if necessary"
    case .peerUnreachable, .parentUnreachable, .notLeader, .redirected, .staleIncarnation, .nodeRefused:
      self.unavailable
    case .limitReached where error.exceededSpaceLimit != nil:
      ErrorText.spaceLimitText(error, trash: "the trash on the web page")
    case .moreReaders: self.fact(of: error, remedy: "choose another folder, or ask the server's owner")
    case .noKey: "the storage has no key for this folder; tell the server's owner"
    case .peerNotTrusted: "the server cannot verify the identity of its storage; tell the server's owner"
    case .profile, .localFile: "the server cannot use its own files or settings; tell the server's owner"
    case .delegated: self.delegated
    case .shareRefused: self.replacement(forShareRefusal: error)
    default: self.replacement(forCode: error.code)
    }
  }

  /// Nil if the message names no command. It has a cause and a remedy of its own.
  private static func replacement(forShareRefusal error: BlocktreeError) -> String? {
    switch error.metadata["cause"] {
    case "CONSENT", "SHARED_FOLDER", "OTHER_NAMES", "UNCHECKED", "SIZE", "ROOT": nil
    case "NOT_A_PERSON":
      "the path \(error.metadata["person"] ?? "") belongs to no known user; check the name, or ask the server's "
        + "owner to add the user"
    case "MANAGER": "a share needs a manager who can write; ask the server's owner to choose another manager"
    case "NOT_SHARED": "this is not a shared folder; its share may have ended, so load the page again"
    case "GRANT": "a grant on a directory has no effect in a shared folder; share the folder instead"
    // This server's own refusals have no cause, and a newer node can have further ones.
    case _ where !error.message.contains("btrpc"): nil
    default: "this breaks a rule of shared folders; ask the folder's manager or the server's owner to do it"
    }
  }

  private static func replacement(forCode code: BlocktreeError.Code) -> String? {
    switch code {
    case .deadlineExceeded: "the storage did not answer in time; if you asked for a change, it may have been made"
    case .unavailable, .unimplemented: self.unavailable
    case .internalError, .unknown: "the storage failed; try again, or tell the server's owner"
    default: nil
    }
  }
}
