// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

/// The parts of a request that all of its attempts share. It contains names, so only its keyed digest is stored.
///
/// Stored results have a digest of these bytes, so a change needs a new `StoreVersion`.
struct RequestFingerprint: Hashable, Sendable {
  private(set) var bytes: [UInt8]

  init<Request: IdentifiedRequest>(_ request: Request) throws(FilesystemError) {
    var shared: Request = request
    shared.clearOperation()
    shared.clearAttemptFields()
    guard let fields: [UInt8] = try? shared.serializedBytes() else { throw .sector(.internalFault("request")) }
    self.bytes = Array(Request.protoMessageName.utf8) + [0] + fields
  }

  /// Adds the file behind the address of an opening.
  mutating func add(_ file: FileID) { self.bytes += OperationResults.encode(file) }

  mutating func add(_ content: ContentChecksum) { self.bytes += content.bytes }
}

/// A request that can have an operation id.
protocol IdentifiedRequest: SwiftProtobuf.Message {
  var hasOperation: Bool { get }
  var operation: Blocktree_V1_OperationId { get }
  mutating func clearOperation()
  /// Clears the fields that a retry may change.
  mutating func clearAttemptFields()
}

extension IdentifiedRequest {
  mutating func clearAttemptFields() {}
}

extension Blocktree_V1_KnownFile {
  /// Clears the hints: everything if the request has a path, and otherwise the place where the file was seen.
  fileprivate mutating func clearHints(beside path: String) {
    if path.isEmpty { self.path = "" } else { self = Self() }
  }
}

extension Blocktree_V1_AddCredentialRequest: IdentifiedRequest {}
extension Blocktree_V1_ChangeShareRequest: IdentifiedRequest {}
extension Blocktree_V1_CutOffRequest: IdentifiedRequest {}
extension Blocktree_V1_GrantRequest: IdentifiedRequest {}
extension Blocktree_V1_RekeyRequest: IdentifiedRequest {}
extension Blocktree_V1_RevokeRequest: IdentifiedRequest {}
extension Blocktree_V1_TransactRequest: IdentifiedRequest {}

extension Blocktree_V1_MakeDirectoryRequest: IdentifiedRequest {
  mutating func clearAttemptFields() { self.known.clearHints(beside: self.path) }
}

extension Blocktree_V1_MakeSymbolicLinkRequest: IdentifiedRequest {
  mutating func clearAttemptFields() { self.known.clearHints(beside: self.path) }
}

extension Blocktree_V1_RemoveRequest: IdentifiedRequest {
  mutating func clearAttemptFields() { self.known.clearHints(beside: self.path) }
}

extension Blocktree_V1_MakeLinkRequest: IdentifiedRequest {
  mutating func clearAttemptFields() {
    self.knownExisting.clearHints(beside: self.existing)
    self.known.clearHints(beside: self.path)
  }
}

extension Blocktree_V1_RenameRequest: IdentifiedRequest {
  mutating func clearAttemptFields() {
    self.knownFrom.clearHints(beside: self.from)
    self.knownTo.clearHints(beside: self.to)
  }
}

extension Blocktree_V1_OpenFileRequest: IdentifiedRequest {
  mutating func clearAttemptFields() {
    self.known.clearHints(beside: self.path)
    (self.owner, self.proof) = ("", Data())
  }
}

extension Blocktree_V1_TruncateRequest: IdentifiedRequest {
  mutating func clearAttemptFields() {
    self.known.clearHints(beside: self.path)
    self.openFile = ""
  }
}

extension Blocktree_V1_SetAttributesRequest: IdentifiedRequest {
  mutating func clearAttemptFields() {
    self.known.clearHints(beside: self.path)
    self.openFile = ""
  }
}

extension Blocktree_V1_ChangeExtendedAttributeRequest: IdentifiedRequest {
  mutating func clearAttemptFields() {
    self.known.clearHints(beside: self.path)
    self.openFile = ""
  }
}

extension Blocktree_V1_WriteHeader: IdentifiedRequest {
  mutating func clearAttemptFields() {
    self.known.clearHints(beside: self.path)
    (self.openFile, self.isFirstAttempt, self.endsExplicitly, self.stepByteCount) = ("", false, false, 0)
    self.clearFollows()
    self.clearAnnouncedByteCount()
    // A mount that may no longer set the mode sends the write again without it.
    self.attributes.clearMode()
  }
}

// Validates the paths and times in requests.

extension TreePath {
  init(request text: String) throws(FilesystemError) {
    do { try self.init(parsing: text) } catch { throw .invalidPath(error) }
  }
}

extension Blocktree_V1_FileTime {
  /// The time in a request, in nanoseconds since 1970 UTC.
  func validatedTime(_ field: String) throws(FilesystemError) -> FileTime {
    do { return try self.time() } catch { throw .invalid(field: field) }
  }
}
